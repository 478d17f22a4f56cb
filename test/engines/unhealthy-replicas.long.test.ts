/** Stuck and promoted replicas on real servers. `src/core/walk/moves.test.ts` has the times and the back-off. */

import { setTimeout as sleep } from 'node:timers/promises'
import { createConnection } from 'mysql2/promise'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { describeReport } from '../../src/cli/status/describe-report.ts'
import { Observer } from '../../src/cli/status/observer.ts'
import { fastest } from '../../src/core/routing/fastest.ts'
import type { Ladder } from '../../src/core/routing/ladder.ts'
import { systemClock } from '../../src/core/time/clock.ts'
import { tidemark as mysql } from '../../src/engines/mysql/index.ts'
import { tidemark as postgres } from '../../src/engines/postgres/index.ts'
import { openProxy } from '../../src/proxy/open-proxy.ts'
import { type Cluster, startCluster, startMysqlCluster } from '../../src/testing/index.ts'
import { portOf, until } from '../support/database.ts'
import { partsOf } from '../support/inside.ts'
import { describeEachFlavor, MYSQL_START_MS } from '../support/mysql-flavors.ts'
import { tcpProxy } from '../support/tcp-proxy.ts'

const [SICK, HEALTHY] = ['replica-1', 'replica-2']
const SHARED = { pollTimeoutMs: 20_000, waitForCatalog: true, logger: { warn() {} } }
const SECRET = 'a secret for the sick replicas'
const POOL_SIZE = 3
/** MySQL reports its lag in whole seconds, so this must be a few. */
const QUIET_MS = 4_000

interface Config {
  readonly nodes: string[]
  readonly balanced?: string[]
  readonly ladder?: Ladder
}
interface Process {
  /** Resolves to the port of the server that has answered a visitor. */
  visit(hint?: string): Promise<number>
  /** How far the process believes that its replica is behind. */
  behindMs?(): number | undefined
  /** One request: a read, and then ten reads in parallel. Resolves to the ports of the ten. */
  page?(): Promise<number[]>
  /** Keeps a connection to the primary until the test ends. */
  hold?(): Promise<void>
}
type Open = (config: Config) => Promise<Process>

const configOf = ({ nodes, balanced = [], ladder }: Config) => ({
  guarantee: 'read-your-writes',
  ...SHARED,
  ...(ladder && { ladder }),
  secret: SECRET,
  nodes: [...nodes, ...balanced.map(url => ({ url, balanced: true }))],
})

async function page(read: () => Promise<number>): Promise<number[]> {
  await read()
  return Promise.all(Array.from({ length: 10 }, () => read()))
}

let skippedMs = 0
beforeAll(() => {
  const { now } = systemClock
  const spy = vi.spyOn(systemClock, 'now').mockImplementation(() => now() + skippedMs)
  return () => spy.mockRestore()
})

function testSickReplicas(start: () => Promise<Cluster>, pool: Open, proxy?: Open): void {
  const ways = Object.entries({ pool, ...(proxy && { proxy }) })
  let cluster: Cluster
  beforeAll(async () => {
    cluster = await start()
    await cluster.query('primary', 'CREATE TABLE prices (cents int)')
    await cluster.query('primary', 'INSERT INTO prices VALUES (0)')
    await cluster.caughtUp()
  }, MYSQL_START_MS)
  afterAll(() => cluster?.close())

  const port = (node: string) => portOf(cluster.url(node))
  /** Lets `skipMs` pass on the process's clock before each visit. */
  const untilOn = (node: string, visit: () => Promise<number>, skipMs = 0) =>
    until(
      async () => {
        skippedMs += skipMs
        return (await visit()) === port(node)
      },
      `${node} serves`,
      25_000,
    )

  async function breakReplication() {
    await cluster.pauseReceiver(SICK)
    onTestFinished(() => cluster.resumeReceiver(SICK).then(() => cluster.caughtUp()))
    await cluster.query('primary', 'UPDATE prices SET cents = cents + 1')
  }

  async function readerAddress() {
    const service = await tcpProxy(port(SICK))
    onTestFinished(() => service.close())
    return { service, balanced: [Object.assign(new URL(cluster.url(SICK)), { port: service.port }).href] }
  }

  test.each(ways)('%s: the primary serves for a stuck replica, unless a hint requests a replica', async (_, open) => {
    const { visit } = await open({ nodes: cluster.urls.slice(0, 2) })
    await untilOn(SICK, visit)
    await breakReplication()
    await untilOn('primary', visit, 500)
    await untilOn(SICK, () => visit('/* tidemark: replica */'))
    await untilOn('primary', visit)
  })

  test('status warns, and a new process knows at once, but leaves the last connection to writes', async () => {
    await breakReplication()
    const observer = new Observer(cluster.urls, new AbortController().signal)
    onTestFinished(() => observer.close())
    const lines = describeReport(await observer.report(), (_, words) => words)
    expect(lines.at(-1)).toMatch(new RegExp(`^Warning: replication is stuck on \\S*${port(SICK)},`))

    // The report has watched a PostgreSQL standby for longer than this. A stopped MySQL replica counts as stuck anyway.
    const { visit, hold, page } = await pool({ nodes: cluster.urls.slice(0, 2), ladder: [fastest({ maxLagMs: 2_000 })] })
    expect(await visit()).toBe(port('primary'))
    expect(new Set(await page?.())).toEqual(new Set([port('primary')]))
    for (let free = POOL_SIZE; free > 1; free--) await hold!()
    await untilOn(SICK, visit)
  })

  test('a new process does not take a quiet time for lag', async () => {
    await cluster.query('primary', 'UPDATE prices SET cents = cents + 1')
    await cluster.caughtUp()
    await cluster.lag(SICK, 60_000)
    onTestFinished(() => cluster.lag(SICK, 0).then(() => cluster.caughtUp()))
    await sleep(QUIET_MS)
    const writtenAt = performance.now()
    await cluster.query('primary', 'UPDATE prices SET cents = cents + 1')

    const { behindMs } = await pool({ nodes: cluster.urls.slice(0, 2) })
    expect(behindMs?.()).toBeLessThan(performance.now() - writtenAt + QUIET_MS / 2)
  })

  test.each(ways)('%s: a connection leaves a stuck server that the monitor does not see', async (_, open) => {
    const { service, balanced } = await readerAddress()
    service.target = port(HEALTHY)
    const { visit } = await open({ nodes: [cluster.url('primary')], balanced })
    service.target = port(SICK)
    const worstOfPool = async () => {
      const ports = await Promise.all(Array.from({ length: POOL_SIZE }, () => visit()))
      return [SICK, 'primary', HEALTHY].map(port).find(each => ports.includes(each))!
    }
    await untilOn(SICK, worstOfPool)
    service.target = port(HEALTHY)
    await breakReplication()
    await untilOn(HEALTHY, worstOfPool, 200)
  })

  test('after a switchover, connections leave the promoted server', async () => {
    const { service, balanced } = await readerAddress()
    const writer = await tcpProxy(port('primary'))
    onTestFinished(() => writer.close())
    const nodes = [Object.assign(new URL(cluster.url('primary')), { port: writer.port }).href]
    const processes = await Promise.all(ways.map(([, open]) => open({ nodes, balanced })))
    for (const { visit } of processes) await untilOn(SICK, visit)
    await cluster.stop('primary')
    await cluster.promote(SICK)
    writer.target = port(SICK)
    for (const { visit } of processes) await untilOn(SICK, () => visit('/* tidemark: primary */').catch(() => 0))
    service.target = port(HEALTHY)
    for (const { visit } of processes) await untilOn(HEALTHY, visit, 100)
  })
}

describe('PostgreSQL', () => {
  const READ = 'SELECT inet_server_port() AS port FROM prices'
  testSickReplicas(
    () => startCluster({ replicas: 2 }),
    async config => {
      const db = await postgres({ ...configOf(config), pool: { max: POOL_SIZE, idleTimeoutMillis: 0 } })
      onTestFinished(() => db.close())
      return {
        visit: async (hint = '') => (await db.session().query(hint + READ)).rows[0]!.port,
        behindMs: () => partsOf(db).core.cluster.nodes[1]?.servers.behindMs,
        page: () => db.session().run(() => page(async () => (await db.pool.query(READ)).rows[0].port)),
        async hold() {
          const client = await db.pool.connect()
          onTestFinished(() => client.release(true))
          await client.query('BEGIN')
        },
      }
    },
    async ({ nodes, balanced }) => {
      const proxy = await openProxy({ ...SHARED, nodes, balanced, port: 0 })
      const pool = new pg.Pool({ connectionString: proxy.url, idleTimeoutMillis: 0, options: '-c tidemark.guarantee=eventual' })
      pool.on('error', () => {})
      onTestFinished(() => pool.end().then(() => proxy.close()))
      return { visit: async (hint = '') => (await pool.query(hint + READ)).rows[0].port }
    },
  )
})

/** A read of `@@port` would run on the primary. So each server gets its port as a row that is not replicated. */
async function withPorts(cluster: Cluster): Promise<Cluster> {
  await cluster.query('primary', 'CREATE TABLE here (port int)')
  await cluster.caughtUp()
  for (const node of cluster.nodes) {
    const admin = await createConnection(cluster.url(node))
    const label = ['SET GLOBAL read_only = OFF', 'SET sql_log_bin = 0', 'INSERT INTO here VALUES (@@port)']
    for (const sql of [...label, `SET GLOBAL read_only = ${Number(node !== 'primary')}`]) await admin.query(sql)
    await admin.end()
  }
  return cluster
}

describeEachFlavor('sick replicas', flavor =>
  testSickReplicas(
    () => startMysqlCluster({ flavor, replicas: 2 }).then(withPorts),
    async config => {
      const { waitForCatalog: _, ...own } = configOf(config)
      const db = await mysql({ ...own, pool: { connectionLimit: POOL_SIZE } })
      const pool = db.pool.promise()
      onTestFinished(() => db.close())
      async function read(hint = '') {
        const [rows] = await pool.query(`${hint}SELECT port FROM here`)
        return (rows as { port: number }[])[0]!.port
      }
      return {
        visit: hint => db.session().run(() => read(hint)),
        behindMs: () => partsOf(db).core.cluster.nodes[1]?.servers.behindMs,
        page: () => db.session().run(() => page(read)),
        async hold() {
          const connection = await pool.getConnection()
          onTestFinished(() => connection.release())
          await connection.query('BEGIN')
        },
      }
    },
  ),
)
