import { randomBytes } from 'node:crypto'
import type { Tidemark, TidemarkConfig } from '../../engines/postgres/index.ts'
import { tidemark } from '../../engines/postgres/index.ts'
import type { Regions } from '../../testing/index.ts'
import type { VerifiedNode } from '../engines/tool-engine.ts'
import type { Place } from '../path.ts'
import { QUERY_TIMEOUT_MS } from '../raw-nodes.ts'

const MAX_CONNECTIONS = 10

/** Returns options for the `Tidemark` object of a region's test application. They replace the options that it usually has. */
export type ConfigOf = (region: string) => Partial<TidemarkConfig>

/** The test applications, one in each region. All use the same names for the servers, for example `eu replica-1`. */
export class Applications {
  readonly regions: Regions
  readonly #configOf: ConfigOf
  readonly #secret = randomBytes(32).toString('base64url')
  readonly #opened = new Map<string, Tidemark>()

  /** Opens all applications. */
  static async open(regions: Regions, configOf: ConfigOf = () => ({})): Promise<Applications> {
    const applications = new Applications(regions, configOf)
    try {
      await Promise.all(regions.names.map(region => applications.start(region)))
      return applications
    } catch (error) {
      await applications.close()
      throw error
    }
  }

  private constructor(regions: Regions, configOf: ConfigOf) {
    this.regions = regions
    this.#configOf = configOf
  }

  /** The application in this region. Throws if it does not run. */
  of(region: string): Tidemark {
    const db = this.#opened.get(region)
    if (db === undefined) throw new Error(`the application in ${region} is not running`)
    return db
  }

  async start(region: string): Promise<void> {
    const db = await tidemark({
      guarantee: 'read-your-writes',
      waitForCatalog: true,
      region,
      regions: await this.#addresses(region),
      secret: this.#secret,
      // The run disturbs the servers on purpose. Warnings about that would only confuse.
      logger: { warn: () => {} },
      pool: { max: MAX_CONNECTIONS, query_timeout: QUERY_TIMEOUT_MS },
      ...this.#configOf(region),
    })
    this.#opened.set(region, db)
  }

  async stop(region: string): Promise<void> {
    const db = this.#opened.get(region)
    this.#opened.delete(region)
    await db?.close()
  }

  async close(): Promise<void> {
    await Promise.all(this.regions.names.map(region => this.stop(region)))
  }

  /** All servers of all regions. Each URL leads directly to its server, without the artificial delay between regions. */
  get nodes(): readonly VerifiedNode[] {
    return this.regions.names.flatMap(region => {
      const cluster = this.regions.cluster(region)
      return cluster.nodes.map(node => ({ name: `${region} ${node}`, url: cluster.url(node) }))
    })
  }

  readonly isPrimary = (node: string): boolean => this.regions.names.some(region => node === this.primary(region))

  primary(region: string): string {
    return `${region} ${this.regions.cluster(region).primary}`
  }

  place(region: string): Place {
    const [replica = this.regions.cluster(region).primary] = this.regions.cluster(region).replicas
    return { nearest: `${region} ${replica}`, has: node => node.startsWith(`${region} `) }
  }

  async #addresses(from: string): Promise<NonNullable<TidemarkConfig['regions']>> {
    const addresses = await this.regions.addresses(from)
    return Object.fromEntries(
      Object.entries(addresses).map(([region, { primary, replicas }]) => {
        const cluster = this.regions.cluster(region)
        const names = [cluster.primary, ...cluster.replicas]
        return [region, { nodes: [primary, ...replicas].map((url, i) => ({ name: `${region} ${names[i]}`, url })) }]
      }),
    )
  }
}
