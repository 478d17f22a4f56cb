/**
 * The policies of the application in one region. A policy decides which server answers a read. Each policy has a table of
 * photos of its own, so no policy profits from the writes of another.
 */
import type pg from 'pg'
import type { Driver } from '../../../engines/postgres/driver/driver.ts'
import { type Tidemark, tidemark } from '../../../engines/postgres/index.ts'
import type { RegionAddresses } from '../../../testing/index.ts'
import { type NamedPool, type Policy, plain } from '../policies/policies.ts'
import { throughTidemark } from '../tidemark-policy.ts'
import { HOME, PLACES, REGIONS, type Region } from './places.ts'
import { RegionMonitoring } from './region-monitoring.ts'

/** The names of the policies (ways to choose a server), in the order of the page. The page's URLs contain them. */
export const POLICIES = ['nearest-replica', 'home-region', 'tidemark'] as const
export type PolicyName = (typeof POLICIES)[number]

export type Addresses = Readonly<Record<string, RegionAddresses>>

/** The timeout for a query. It is longer than a request to the most distant region takes. */
const UNREACHABLE_MS = 2_000
/** A login takes several such round trips, and hashes the password. */
const CONNECT_MS = 10_000

export interface RegionOptions {
  readonly region: Region
  /** The URLs of all servers, for an application in this region. */
  readonly addresses: Addresses
  readonly secret: string
  readonly driver: Driver
  readonly onWarning: (message: string) => void
}

/** The application's policies (ways to choose the server for a read) in one region, with their database connections. */
export class RegionPolicies {
  readonly monitoring: RegionMonitoring
  readonly #db: Tidemark
  readonly #pools: readonly NamedPool[]
  readonly #policies: readonly Policy<PolicyName>[]

  static async open({ region, addresses, secret, driver, onWarning }: RegionOptions): Promise<RegionPolicies> {
    const db = await tidemark({
      // Databases of one name would share their statistics.
      name: PLACES[region].city,
      guarantee: 'read-your-writes',
      waitForCatalog: true,
      region,
      regions: Object.fromEntries(REGIONS.map(each => [each, named(each, addresses[each]!)])),
      secret,
      // Like the other policies, Tidemark keeps its connections to distant servers.
      pool: { idleTimeoutMillis: 0 },
      logger: { warn: onWarning },
    })
    return new RegionPolicies(db, driver, region, addresses)
  }

  private constructor(db: Tidemark, driver: Driver, region: Region, addresses: Addresses) {
    this.#db = db
    this.monitoring = new RegionMonitoring(db)
    const near = named(region, addresses[region]!)
    const [primary, replica, home] = [near.primary, near.replicas[0]!, named(HOME, addresses[HOME]!).primary].map(
      ({ name, url }): NamedPool => ({ node: name, pool: openPool(driver, url) }),
    ) as [NamedPool, NamedPool, NamedPool]

    this.#pools = [primary, replica, home]
    this.#policies = [
      plain(
        'nearest-replica',
        () => ({ primary, replicas: [replica] }),
        () => replica,
      ),
      plain(
        'home-region',
        () => ({ primary: home, replicas: [] }),
        () => home,
      ),
      { name: 'tidemark', listener: throughTidemark(db) },
    ]
  }

  policy(name: PolicyName): Policy<PolicyName> {
    return this.#policies.find(policy => policy.name === name)!
  }

  async close(): Promise<void> {
    this.monitoring.close()
    await Promise.all([this.#db.close(), ...this.#pools.map(({ pool }) => pool.end())])
  }
}

/** The URLs of a region's servers, with names for people, such as `Frankfurt primary`. */
function named(region: Region, { primary, replicas }: RegionAddresses) {
  const { city } = PLACES[region]
  return {
    primary: { name: `${city} primary`, url: primary },
    replicas: replicas.map(url => ({ name: `${city} replica`, url })),
  }
}

function openPool(driver: Driver, url: string): pg.Pool {
  const pool = new driver.Pool({
    connectionString: url,
    connectionTimeoutMillis: CONNECT_MS,
    query_timeout: UNREACHABLE_MS,
    // A new connection takes several round trips. So the demo keeps them.
    idleTimeoutMillis: 0,
  })
  pool.on('error', () => {}) // The pool replaces a broken idle connection.
  return pool
}
