import { randomBytes } from 'node:crypto'
import { PRESET_NAMES, type PresetName } from '../database/presets.ts'
import type { PoolLimits, ToolConfig, ToolDatabase } from './engines/tool-engine.ts'
import { QUERY_TIMEOUT_MS } from './raw-nodes.ts'
import type { Target } from './targets/target.ts'

/** The most connections of one `Tidemark` object to one node, besides the one on which it asks for the position. */
const MAX_CONNECTIONS = 3
/** The most connections to one node for the `Tidemark` object that most paths share. */
const MAX_SHARED_CONNECTIONS = 10

/** Options for every router and proxy of a run. */
export const UNDISTURBED = {
  // The run causes lag, pauses and a failover on purpose. Warnings about them would only confuse.
  logger: { warn: () => {} },
}

export { PRESET_NAMES }

/**
 * All `Tidemark` objects (routers) of a run. Each preset has one of its own, since a preset may also decide when
 * writes are acknowledged. A few more objects have special options.
 */
export class Routers {
  readonly #target: Target
  readonly #applicationName: string
  readonly #secret = randomBytes(32).toString('base64url')
  readonly #opened: ToolDatabase[] = []
  readonly #presets = new Map<PresetName, ToolDatabase>()

  /** Opens a `Tidemark` object for each preset. If one cannot be opened, closes the others and rejects. */
  static async open(target: Target, applicationName: string): Promise<Routers> {
    const routers = new Routers(target, applicationName)
    try {
      for (const preset of PRESET_NAMES) {
        const max = preset === 'fastest' ? MAX_SHARED_CONNECTIONS : MAX_CONNECTIONS
        routers.#presets.set(preset, await routers.add({ preset, pool: { max } }))
      }
      return routers
    } catch (error) {
      await routers.close()
      throw error
    }
  }

  private constructor(target: Target, applicationName: string) {
    this.#target = target
    this.#applicationName = applicationName
  }

  of(preset: PresetName): ToolDatabase {
    return this.#presets.get(preset)!
  }

  /** The `Tidemark` object with the default preset. Most paths share it. */
  get shared(): ToolDatabase {
    return this.of('fastest')
  }

  /** Opens one more `Tidemark` object, on the same nodes unless `config` names others. */
  async add(config: Partial<Omit<ToolConfig, 'pool'>> & { readonly pool?: Partial<PoolLimits> }): Promise<ToolDatabase> {
    const db = await this.#target.engine.open({
      guarantee: 'read-your-writes',
      waitForCatalog: true,
      nodes: this.#target.nodes,
      secret: this.#secret,
      ...UNDISTURBED,
      ...config,
      pool: {
        max: MAX_CONNECTIONS,
        name: this.#applicationName,
        timeoutMs: QUERY_TIMEOUT_MS,
        ...config.pool,
      },
    })

    this.#opened.push(db)
    return db
  }

  isPrimary(node: string): boolean {
    return this.shared.status().some(each => each.node === node && each.role === 'primary')
  }

  async close(): Promise<void> {
    await Promise.all(this.#opened.map(db => db.close()))
  }
}
