import { randomBytes } from 'node:crypto'
import type { Dashboard } from '../../../dashboard/dashboard.ts'
import { loadDriver } from '../../../engines/postgres/driver/driver.ts'
import { CREATE_REGION_TABLE } from '../../../engines/postgres/regions/region-table.ts'
import { type Regions, startRegions } from '../../../testing/index.ts'
import type { StartOptions } from '../demo.ts'
import { type Policy, tableOf } from '../policies/policies.ts'
import { CONVERGE_SQL } from './converge-sql.ts'
import { REGIONS, REPLICA_LAG_MS, type Region, ROUND_TRIPS } from './places.ts'
import type { RegionHealth } from './region-monitoring.ts'
import { POLICIES, type PolicyName, RegionPolicies } from './region-policies.ts'

/**
 * The servers of the demo with three regions, with realistic network delays between the regions. Each region also has
 * an application, which connects to the servers of all regions.
 */
export class RegionsBackend {
  readonly #regions: Regions
  readonly #applications: ReadonlyMap<Region, RegionPolicies>
  readonly #unplugged = new Set<Region>()
  readonly #stopped = new Set<Region>()

  /** Starts the servers and applications. If the start fails, it removes everything again, and rejects. */
  static async start({ signal, onWarning }: Pick<StartOptions, 'signal' | 'onWarning'>): Promise<RegionsBackend> {
    const driver = await loadDriver()
    const publications = ['converge', 'tidemark_regions']
    const regions = await startRegions({ regions: REGIONS, replicas: 1, schema, publications, signal })
    const applications = new Map<Region, RegionPolicies>()
    try {
      const secret = randomBytes(32).toString('base64url')
      const opened = await Promise.allSettled(
        REGIONS.map(async region => {
          const addresses = await regions.addresses(region)
          applications.set(region, await RegionPolicies.open({ region, addresses, secret, driver, onWarning }))
        }),
      )
      // Thrown only when all have settled, so that none opens after the others have been closed.
      for (const each of opened) if (each.status === 'rejected') throw each.reason
      for (const { ends, ms } of ROUND_TRIPS) await regions.distance(...ends, ms)
      for (const region of REGIONS) await regions.cluster(region).lag('replica-1', REPLICA_LAG_MS)
      return new RegionsBackend(regions, applications)
    } catch (error) {
      await Promise.all([...applications.values()].map(application => application.close()))
      await regions.close()
      throw error
    }
  }

  private constructor(regions: Regions, applications: ReadonlyMap<Region, RegionPolicies>) {
    this.#regions = regions
    this.#applications = applications
  }

  policy(region: Region, name: PolicyName): Policy<PolicyName> {
    return this.#applications.get(region)!.policy(name)
  }

  get dashboards(): ReadonlyMap<string, Dashboard> {
    return new Map([...this.#applications].map(([region, { monitoring }]) => [region, monitoring.dashboard]))
  }

  /** By region. */
  get health(): Readonly<Record<string, RegionHealth>> {
    return Object.fromEntries([...this.#applications].map(([region, { monitoring }]) => [region, monitoring.health]))
  }

  /** The regions that apply no writes of the others. */
  get stopped(): readonly Region[] {
    return [...this.#stopped]
  }

  /** Stops or resumes a region's subscriptions. Its servers stay reachable, and its own writes still replicate. */
  async setReplication(region: Region, isRunning: boolean): Promise<void> {
    const cluster = this.#regions.cluster(region)
    for (const other of REGIONS.filter(each => each !== region)) {
      await cluster.query(cluster.primary, `alter subscription from_${other} ${isRunning ? 'enable' : 'disable'}`)
    }

    if (isRunning) this.#stopped.delete(region)
    else this.#stopped.add(region)
  }

  /** The regions that are cut off from all others. */
  get unplugged(): readonly Region[] {
    return [...this.#unplugged]
  }

  /** Cuts a region off from all others. People in that region still reach it. */
  async unplug(region: Region): Promise<void> {
    this.#unplugged.add(region)
    await this.#regions.unplug(region)
  }

  async plugIn(region: Region): Promise<void> {
    this.#unplugged.delete(region)
    await this.#regions.heal(region)
    // That has connected the region with all others.
    for (const other of this.#unplugged) await this.#regions.unplug(other)
  }

  async close(): Promise<void> {
    // Otherwise the applications would wait for regions that do not answer.
    await this.#regions.heal()
    await Promise.all([...this.#applications.values()].map(application => application.close()))
    await this.#regions.close()
  }
}

/**
 * The SQL that creates the tables of one region. Every region can change every photo. Replication then makes the
 * photo equal in all regions.
 *
 * A photo's id is a number: the time in microseconds, times the number of regions, plus the region's own number. So
 * ids grow with time, and no two regions choose the same id.
 */
function schema(region: string): string {
  const number = REGIONS.indexOf(region as Region)
  const id = `floor(extract(epoch from clock_timestamp()) * 1e6) * ${REGIONS.length} + ${number}`
  const tables = POLICIES.map(tableOf).map(
    table => `create table ${table} (
        id double precision primary key default ${id}, author text not null, caption text not null);
      create index on ${table} (author, id desc);
      select converge('${table}');`,
  )
  return `${CONVERGE_SQL};
    insert into converge.regions select name, name = '${region}' from unnest('{${REGIONS}}'::text[]) as name;
    ${tables.join('\n')}
    ${CREATE_REGION_TABLE}`
}
