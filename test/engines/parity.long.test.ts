/**
 * Never worse than a plain pool, with default options. The same pages run on the driver's pool and on each way to use
 * Tidemark, at the same time and through the same trouble. Each trouble outlasts Tidemark's own time-outs.
 */
import { setTimeout as sleep, setImmediate as tick } from 'node:timers/promises'
import mysql from 'mysql2/promise'
import pg from 'pg'
import { startProxy } from 'tidemark/proxy'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { tidemark as onMysql } from '../../src/engines/mysql/index.js'
import { tidemark as onPostgres } from '../../src/engines/postgres/index.js'
import { DEFAULTS } from '../../src/engines/sql/config.js'
import { type Cluster, startCluster, startMysqlCluster } from '../../src/testing/index.js'
import { SECRET } from '../support/database.js'
import { describeEachFlavor, MYSQL_START_MS } from '../support/mysql-flavors.js'

type Query = (sql: string) => Promise<unknown[]>
interface Pool {
  readonly query: Query
  connect(): Promise<{ readonly query: Query; release(): void }>
}
interface Way {
  readonly pool: Pool
  readonly db?: { status(): readonly { readonly role?: string | undefined; readonly usable: boolean }[] }
  /** Runs the page of one request. Default: as it is. */
  request?(page: () => Promise<unknown>): Promise<unknown>
  /** Runs a statement, unless `signal` aborts first. Default: {@link unlessAborted}. */
  abortable?(sql: string, signal: AbortSignal): Promise<unknown>
  close(): Promise<unknown>
}
type Ways = Record<string, Way>
type Page = (pool: Pool) => Promise<unknown>

const TROUBLE_MS = DEFAULTS.connectTimeoutMs + 1_000
/** Of both drivers. */
const POOL_SIZE = 10
const MODES = {
  'dry run': { secret: SECRET, useReplicas: false },
  sessions: { secret: SECRET },
  latest: { guarantee: 'latest' },
  'commit wait': { guarantee: 'commit-wait' },
} as const
const COUNT = 'SELECT count(*) FROM notes'

let lastId = 0
async function save({ query }: { readonly query: Query }): Promise<void> {
  const id = ++lastId
  await query(`INSERT INTO notes VALUES (${id})`)
  expect(await query(`SELECT id FROM notes WHERE id = ${id}`)).toEqual([{ id }])
}

function inTransaction(begin: string, work: (client: { readonly query: Query }) => Promise<unknown>): Page {
  return async pool => {
    const client = await pool.connect()
    try {
      await client.query(begin)
      await work(client)
      await client.query('COMMIT')
    } finally {
      client.release()
    }
  }
}

const PAGES: readonly Page[] = [
  ({ query }) => Promise.all([query(COUNT), query(COUNT)]),
  save,
  inTransaction('BEGIN', save),
  inTransaction('START TRANSACTION READ ONLY', ({ query }) => query(COUNT).then(() => query(COUNT))),
]

/** A plain pool knows no signal. Its caller gives up by releasing the connection unused. */
async function unlessAborted(pool: Pool, sql: string, signal: AbortSignal): Promise<unknown> {
  const client = await pool.connect()
  try {
    signal.throwIfAborted()
    return await client.query(sql)
  } finally {
    client.release()
  }
}

const serversOf = (cluster: Cluster) => ({
  primary: cluster.url('primary'),
  replicas: [cluster.url('replica-1')],
  logger: { warn() {} },
})

function ofPg(pool: pg.Pool): Pool {
  const on = (target: pg.Pool | pg.PoolClient) => async (sql: string) => (await target.query(sql)).rows
  pool.on('error', () => {})
  return {
    query: on(pool),
    connect: () => pool.connect().then(client => ({ query: on(client), release: () => client.release() })),
  }
}

function ofMysql(pool: mysql.Pool): Pool {
  const on = (target: mysql.Connection) => async (sql: string) => (await target.query(sql))[0] as unknown[]
  return {
    query: on(pool),
    connect: () => pool.getConnection().then(client => ({ query: on(client), release: () => client.release() })),
  }
}

async function openPostgres(cluster: Cluster, ways: Ways): Promise<void> {
  const plain = new pg.Pool({ connectionString: cluster.url('primary') })
  ways.plain = { pool: ofPg(plain), close: () => plain.end() }
  for (const [name, mode] of Object.entries(MODES)) {
    const db = await onPostgres({ ...serversOf(cluster), ...mode })
    ways[name] = { db, pool: ofPg(db.pool), close: () => db.close() }
    ways[name].abortable = (sql, signal) => db.eventual.query(sql, [], { signal })
    if ('secret' in mode) ways[name].request = page => db.session().run(page)
  }
  const proxy = await startProxy(serversOf(cluster))
  const clients = new pg.Pool({ connectionString: proxy.url })
  ways.proxy = { db: proxy.db, pool: ofPg(clients), close: () => clients.end().then(() => proxy.close()) }
}

async function openMysql(cluster: Cluster, ways: Ways): Promise<void> {
  // The server and the driver each end a login after ten seconds. On a busy machine, that could fail the plain pool, too.
  for (const node of cluster.nodes) await cluster.query(node, 'SET GLOBAL connect_timeout = 120')
  const pool = { connectTimeout: 0 }
  const plain = mysql.createPool({ uri: cluster.url('primary'), ...pool })
  ways.plain = { pool: ofMysql(plain), close: () => plain.end() }
  for (const [name, mode] of Object.entries(MODES)) {
    const db = await onMysql({ ...serversOf(cluster), ...mode, pool })
    ways[name] = { db, pool: ofMysql(db.pool.promise()), close: () => db.close() }
    ways[name].abortable = (sql, signal) => db.eventual.query(sql, [], { signal })
    if ('secret' in mode) ways[name].request = page => db.session().run(page)
  }
}

/** `pause`: the server's function that sleeps. */
function testParity(start: () => Promise<Cluster>, open: typeof openPostgres, pause: string): void {
  const ways: Ways = {}
  let cluster: Cluster
  /** Runs the pages on every way at once, and resolves to the failures. */
  const visit = async (pages = PAGES) => {
    const visits = Object.entries(ways).flatMap(([name, { pool, request = (page: () => Promise<unknown>) => page() }]) =>
      pages.map(page =>
        request(() => page(pool)).then(
          () => [],
          error => [`${name}: ${error.message}`],
        ),
      ),
    )
    return [...new Set((await Promise.all(visits)).flat())]
  }

  beforeAll(async () => {
    cluster = await start()
    await cluster.query('primary', 'CREATE TABLE notes (id int PRIMARY KEY)')
    await cluster.caughtUp()
    await open(cluster, ways)
    expect(await visit()).toEqual([])
  }, MYSQL_START_MS)
  afterAll(async () => {
    await Promise.all(Object.values(ways).map(way => way.close()))
    await cluster?.close()
  })

  test('a stalled primary fails no page', async () => {
    const paused: (() => void)[] = []
    const report = inTransaction('START TRANSACTION READ ONLY', async ({ query }) => {
      await query(COUNT)
      await new Promise<void>(goOn => paused.push(goOn))
      await query(COUNT)
    })
    await cluster.caughtUp()
    const visits = [visit([report])]
    await expect.poll(() => paused.length).toBe(Object.keys(ways).length)
    await cluster.freeze('primary')
    try {
      const stall = sleep(TROUBLE_MS)
      visits.push(visit([...PAGES, ...PAGES]))
      const trustsPrimary = ({ db }: Way) => db?.status().some(({ role, usable }) => role === 'primary' && usable)
      await expect.poll(() => Object.values(ways).some(trustsPrimary)).toBe(false)
      visits.push(visit([...PAGES, ...PAGES]))
      for (const goOn of paused) goOn()
      await stall
    } finally {
      await cluster.thaw('primary')
    }
    expect((await Promise.all(visits)).flat()).toEqual([])
  })

  test('a blocked event loop fails no page', async () => {
    for (const blocksMs of [[600, 1_100], [600, 1_100, 1_100], [TROUBLE_MS]]) {
      const visits = []
      for (const ms of blocksMs) {
        visits.push(visit([...PAGES, ...PAGES, ...PAGES]))
        await tick()
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)
      }
      await tick()
      expect((await Promise.all([...visits, visit()])).flat()).toEqual([])
    }
  })

  test('of 5,000 queued requests half give up: they never run, and the others are served', async () => {
    const half = { length: 2_500 }
    for (const name of ['plain', 'sessions', 'proxy'].filter(each => each in ways)) {
      const { pool, abortable = unlessAborted.bind(undefined, pool) } = ways[name]!
      const held: (() => void)[] = []
      const hold = inTransaction('BEGIN', client => save(client).then(() => new Promise<void>(end => held.push(end))))
      const holders = Array.from({ length: POOL_SIZE }, () => hold(pool))
      await expect.poll(() => held.length).toBe(POOL_SIZE)
      const aborts = Array.from(half, () => new AbortController())
      const gone = aborts.map(({ signal }) => abortable('INSERT INTO notes VALUES (-1)', signal).catch(reason => reason))
      const patient = Array.from(half, () => pool.query('/* tidemark: primary */ SELECT id FROM notes WHERE id = -1'))
      await tick()
      for (const each of aborts) each.abort('gone')
      for (const end of held) end()
      expect(new Set(await Promise.all(gone)), name).toEqual(new Set(['gone']))
      expect((await Promise.all(patient)).flat(), name).toEqual([])
      await Promise.all(holders)
    }
  })

  test('a burst fails no page', async () => {
    const rounds = 12
    const slow = inTransaction('BEGIN', client =>
      save(client).then(() => client.query(`SELECT ${pause}(${TROUBLE_MS / rounds / 1_000})`)),
    )
    const batch: Page = pool => Promise.all(Array.from({ length: rounds * POOL_SIZE }, () => slow(pool)))
    expect(
      await visit([
        batch,
        ...Array<Page[]>(10)
          .fill([...PAGES])
          .flat(),
      ]),
    ).toEqual([])
  })
}

describe('parity, on PostgreSQL', () => {
  const start = () => startCluster({ replicas: 1, settings: { max_connections: '200' } })
  testParity(start, openPostgres, 'pg_sleep')
})

describeEachFlavor('parity', flavor => {
  testParity(() => startMysqlCluster({ flavor, replicas: 1 }), openMysql, 'sleep')
})
