/** How many reads stay on lagging replicas if other users must see each write, also through a restart of Redis and a failover. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Cluster, startCluster } from 'tidemark/testing'
import { machine, postgresOf } from '../machine.mjs'
import { percent, table } from '../markdown.mjs'
import { isChosen, round } from '../measure.mjs'
import type { Settings } from './app.ts'
import { DOCUMENTS, Site, type Traffic } from './site.ts'

const LAG_MS = 2_000
const WRITES_PER_SECOND = 4
/** A new process trusts the store after three seconds, and a replica then needs {@link LAG_MS} to reach that moment. */
const WARM_UP_SECONDS = 8
const REDIS_DOWN_MS = 2_000

interface Options {
  readonly quick?: boolean | undefined
  readonly only?: readonly string[] | undefined
  progress(text: string): void
}

interface Servers {
  readonly cluster: Cluster
  readonly redis: Redis
}

/** One row of the table. `fault` begins with it. */
interface Period {
  readonly name: string
  readonly seconds: number
  readonly writesPerSecond?: number
  fault?(servers: Servers): Promise<void>
}

interface Way extends Pick<Settings, 'guarantee' | 'shares'> {
  readonly periods: readonly [Period, ...Period[]]
}

const WAYS: readonly Way[] = [
  { periods: [{ name: 'Sessions', seconds: 15 }] },
  { guarantee: 'latest', periods: [{ name: 'latest', seconds: 15 }] },
  { guarantee: 'commit-wait', periods: [{ name: 'Commit wait', seconds: 15 }] },
  {
    shares: true,
    periods: [
      { name: 'Shared writes', seconds: 15 },
      { name: '… at 50 writes per second', seconds: 15, writesPerSecond: 50 },
      { name: '… 15 s with Redis killed and restarted', seconds: 15, fault: ({ redis }) => redis.restart() },
      { name: '… the next 15 s', seconds: 15 },
      { name: '… the next 30 s', seconds: 30 },
      { name: '… 15 s with a failover', seconds: 15, fault: ({ cluster }) => failOver(cluster) },
    ],
  },
]

export async function run({ quick, only, progress }: Options): Promise<{ result: object; table: string }> {
  const [cluster, redis] = await Promise.all([startCluster({ replicas: 2 }), startRedis()])
  try {
    await cluster.query('primary', `CREATE TABLE documents AS SELECT id, 0 AS version FROM generate_series(1, ${DOCUMENTS}) id`)
    await cluster.query('primary', 'ALTER TABLE documents ADD PRIMARY KEY (id)')
    await cluster.caughtUp()
    for (const replica of cluster.replicas) await cluster.lag(replica, LAG_MS)
    const measuredOn = machine(await postgresOf(cluster))

    const rows: Row[] = []
    for (const way of WAYS.filter(({ periods }) => isChosen(periods[0].name, only))) {
      progress(way.periods[0].name)
      rows.push(...(await measure(way, { cluster, redis }, quick ? 1 / 3 : 1)))
    }
    return { result: { machine: measuredOn, lagMs: LAG_MS, rows }, table: tableOf(rows) }
  } finally {
    await Promise.all([cluster.close(), redis.stop()])
  }
}

async function measure({ periods, guarantee, shares }: Way, servers: Servers, timeScale: number): Promise<Row[]> {
  const site = await Site.start({ urls: servers.cluster.urls, redisPort: servers.redis.port, guarantee, shares })
  try {
    if (shares) await site.shareAll()
    await site.run(WARM_UP_SECONDS, WRITES_PER_SECOND)

    const rows: Row[] = []
    for (const { name, seconds, writesPerSecond = WRITES_PER_SECOND, fault } of periods) {
      const [traffic] = await Promise.all([site.run(Math.round(seconds * timeScale), writesPerSecond), fault?.(servers)])
      rows.push(await rowOf(name, traffic, servers.cluster))
    }
    return rows
  } finally {
    site.stop()
  }
}

async function failOver(cluster: Cluster): Promise<void> {
  await sleep(1_000)
  const [successor, other] = cluster.replicas as [string, string]
  // A replica with more of the log than the promoted one could not follow it.
  await cluster.pauseReceiver(other)
  await sleep(500)
  await cluster.kill(cluster.primary)
  await cluster.promote(successor)
  await cluster.resumeReceiver(other)
}

type Row = Awaited<ReturnType<typeof rowOf>>

/** A write counts as missed if it still exists, and its reader has got an older version in a response that claims to be fresh. */
async function rowOf(name: string, { edits, pages }: Traffic, cluster: Cluster) {
  const found = await cluster.query<{ id: number; version: number }>(cluster.primary, 'SELECT * FROM documents WHERE version > 0')
  const versions = new Map(found.map(({ id, version }) => [id, version]))
  const older = edits.filter(
    ({ id, version, page }) => page !== undefined && page.version < version && versions.get(id)! >= version,
  )
  const all = [...pages, ...edits.flatMap(({ page }) => page ?? [])]

  return {
    name,
    writes: edits.length,
    missed: older.filter(({ page }) => page?.freshness === 'fresh').length,
    markedStale: all.filter(({ freshness }) => freshness === 'stale').length,
    toldOfLoss: all.filter(({ freshness }) => freshness === 'possibly-lost').length,
    replicaShare: round(pages.filter(({ isOnReplica }) => isOnReplica).length / pages.length, 3),
  }
}

function tableOf(rows: readonly Row[]): string {
  return table(
    ['Way', 'Missed writes', 'Other reads on replicas', 'Marked stale', 'Told of a loss'],
    rows.map(row => [row.name, `${row.missed} of ${row.writes}`, percent(row.replicaShare), row.markedStale, row.toldOfLoss]),
  )
}

type Redis = Awaited<ReturnType<typeof startRedis>>

/** A server that keeps nothing through a restart. */
async function startRedis() {
  const spare = createServer().listen(0, '127.0.0.1')
  await once(spare, 'listening')
  const { port } = spare.address() as AddressInfo
  await once(spare.close(), 'close')

  const launch = () => spawn('redis-server', ['--bind', '127.0.0.1', '--port', `${port}`, '--save', ''], { stdio: 'ignore' })
  let child = launch()
  process.once('exit', () => child.kill())

  async function stop(): Promise<void> {
    if (child.kill('SIGKILL')) await once(child, 'exit')
  }
  async function restart(): Promise<void> {
    await stop()
    await sleep(REDIS_DOWN_MS)
    child = launch()
  }
  return { port, stop, restart }
}
