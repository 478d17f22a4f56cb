/**
 * Keeps a read on the primary unless replicas have the primary's values of the settings that it names, in its text or
 * in the views, policies and functions that it reaches. No view lists a setting such as `app.tenant`, so the servers are
 * asked for each name when a read first uses it. `settings-watch.ts` keeps their answers up to date.
 */
import type { Cluster } from '../../../core/cluster/cluster.ts'
import type { OperatorLog } from '../../../core/events/operator-log.ts'
import type { Node } from '../../../core/node/node.ts'
import { isSameValue } from '../server/settings/settings-sample.ts'
import type { SettingsCheck, SettingsObstacle } from '../statement/catalog-classifier.ts'
import { UNKNOWN_SETTINGS_WARNING } from '../statement/text/session-use.ts'
import type { SettingsWatch } from './identify/settings-watch.ts'

/** A read that names a setting beyond these runs on the primary. */
const MAX_NAMES = 1_000

const COMPUTED: SettingsObstacle = { reason: 'it may read a setting whose name is not known' }
const TOO_MANY = `reads have named more than ${MAX_NAMES} settings`
const NOT_COMPARED: SettingsObstacle = { reason: 'its settings have not been compared yet', isPending: true }

export interface NamedSettingsContext {
  readonly cluster: Cluster
  readonly nodes: () => readonly { readonly node: Node; readonly settings: SettingsWatch }[]
  readonly log: OperatorLog
}

export class NamedSettings implements SettingsCheck {
  readonly #names: Set<string>
  readonly #context: NamedSettingsContext

  /** `names`: the set that each node's `SettingsWatch` asks for. */
  constructor(names: Set<string>, context: NamedSettingsContext) {
    this.#names = names
    this.#context = context
  }

  obstacleTo(names: readonly string[] | 'any'): SettingsObstacle | undefined {
    if (names === 'any') {
      this.#context.log.once('unknown-settings', UNKNOWN_SETTINGS_WARNING)
      return COMPUTED
    }
    if (this.ready(names) !== undefined) return NOT_COMPARED

    const { cluster, nodes } = this.#context
    const ofPrimary = nodes().find(({ node }) => node === cluster.primary)?.settings.samples.application?.named
    for (const name of names) {
      if (!this.#names.has(name) && this.#names.size >= MAX_NAMES) return this.#logObstacle(TOO_MANY, 'Use fewer names')
      const value = ofPrimary?.get(name)
      // The primary is down, and was never asked.
      if (value === undefined) continue
      for (const { node, settings } of nodes()) {
        if (node === cluster.primary || !node.usable) continue
        const own = settings.samples.application?.named.get(name)
        if (own == null || value === null || !isSameValue(name, own, value)) return this.#differing(node, name)
      }
    }

    return undefined
  }

  ready(names: readonly string[]): Promise<unknown> | undefined {
    for (const name of names) if (this.#names.size < MAX_NAMES) this.#names.add(name)
    const unsampled = this.#context.nodes().filter(({ node, settings }) => {
      const named = settings.samples.application?.named
      return node.usable && settings.isOn && names.some(name => !named?.has(name) && this.#names.has(name))
    })
    return unsampled.length === 0 ? undefined : Promise.all(unsampled.map(({ settings }) => settings.refresh()))
  }

  /** The line shows no value, since a setting may hold a secret. */
  #differing(node: Node, name: string): SettingsObstacle {
    return this.#logObstacle(`the setting ${name} may differ between ${node.id} and the primary`, 'Give both the same value')
  }

  #logObstacle(reason: string, advice: string): SettingsObstacle {
    this.#context.log.once(
      { kind: 'named-setting', subject: reason },
      `reads that use a setting run on the primary: ${reason}. ${advice}`,
    )
    return { reason }
  }
}
