/** Connects the primaries of all regions by PostgreSQL's logical replication, each with every other. */
import { randomUUID } from 'node:crypto'
import { ConfigurationError } from '../../core/support/errors.ts'
import type { Cluster } from '../cluster.ts'
import { until } from '../until.ts'
import { replicasHaveLog } from './failover.ts'
import type { RegionNetwork } from './network.ts'

/** The SQL for the table that `caughtUp` uses: it inserts a row in each region, and waits until all regions have all rows. */
const MARKS = `create schema tidemark_testing;
  create table tidemark_testing.marks (id uuid primary key);
  create publication tidemark_testing for table tidemark_testing.marks with (publish = 'insert')`

interface SubscribeOptions {
  readonly schemaOf: (region: string) => string
  readonly publications: readonly string[]
  /** Whether subscriptions confirm a write only after the region's replicas have received it. */
  readonly protect: boolean
}

/**
 * Runs the user's SQL in every region, and then subscribes each region to all others.
 *
 * It creates all slots before the first subscription. `CREATE SUBSCRIPTION` could create its slot itself. But it holds a
 * transaction open meanwhile, and a new slot waits for the open transactions of its server. So two regions would wait for each
 * other.
 */
export async function subscribeAll(network: RegionNetwork, options: SubscribeOptions): Promise<void> {
  const regions = [...network.clusters.keys()]
  const othersOf = (region: string) => regions.filter(other => other !== region)

  const run = async (region: string, sql: string) => {
    const cluster = network.cluster(region)
    await cluster.query(cluster.primary, sql)
  }

  const prepare = async (region: string) => {
    await run(region, MARKS)
    await run(region, options.schemaOf(region))
    await checkPublications(network.cluster(region), options.publications)
    for (const other of othersOf(region)) {
      await run(region, `select pg_create_logical_replication_slot('${slotFor(other)}', 'pgoutput', failover => true)`)
    }
  }

  const ready = options.protect ? replicasHaveLog : async () => undefined
  const subscribe = async (region: string) => {
    for (const other of othersOf(region)) {
      await run(region, subscription(region, other, await network.subscriptionUrl(region, other, ready), options))
    }
  }

  await Promise.all(regions.map(prepare))
  await Promise.all(regions.map(subscribe))
}

/** Throws if a publication is missing. PostgreSQL itself would only warn. */
async function checkPublications(cluster: Cluster, names: readonly string[]): Promise<void> {
  const missing = 'select name from unnest($1::text[]) as name where name not in (select pubname from pg_publication)'
  const [row] = await cluster.query<{ name: string }>(cluster.primary, missing, [names])
  if (row) throw new ConfigurationError(`startRegions(): schema did not create the publication "${row.name}".`)
}

function subscription(region: string, other: string, url: string, { publications, protect }: SubscribeOptions): string {
  const names = ['tidemark_testing', ...publications].map(name => `"${name.replaceAll('"', '""')}"`)
  return `create subscription "from_${other}" connection '${url.replaceAll("'", "''")}' publication ${names.join(', ')}
    with (slot_name = '${slotFor(region)}', create_slot = false, copy_data = false, origin = none, failover = true,
      synchronous_commit = ${protect ? 'on' : 'off'})`
}

/** The name of the slot that sends the writes of another region to `region`. PostgreSQL allows no hyphens in it. */
function slotFor(region: string): string {
  return `to_${region.replaceAll('-', '_')}`
}

/**
 * Waits until every region has what all others had committed before this call.
 *
 * Each region inserts a row as a mark, and waits for the marks of the others. A subscription applies commits in their order. So
 * everything that a region had committed before its mark arrives before the mark.
 *
 * Positions of the log would not prove this. After a failover they may belong to a lost part of the log.
 */
export async function exchangeMarks(clusters: ReadonlyMap<string, Cluster>, timeoutMs: number): Promise<void> {
  const marks = await Promise.all(
    [...clusters.values()].map(async cluster => {
      const id = randomUUID()
      await cluster.query(cluster.primary, 'insert into tidemark_testing.marks values ($1)', [id])
      return id
    }),
  )

  const count = 'select count(*)::int as found from tidemark_testing.marks where id = any($1)'
  await Promise.all(
    [...clusters].map(async ([region, cluster]) => {
      const hasAll = async () =>
        (await cluster.query<{ found: number }>(cluster.primary, count, [marks]))[0]?.found === marks.length
      await until(hasAll, { timeoutMs, describe: () => `region "${region}" had applied the writes of all others` })
    }),
  )
}
