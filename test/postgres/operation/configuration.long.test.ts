/** Configurations as people write them, on real servers. `src/engines/postgres/node-specs.test.ts` has the parsing. */
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { type Tidemark, type TidemarkConfig, tidemark } from '../../../src/engines/postgres/index.ts'
import { primary } from '../../../src/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { portOf, SECRET, until, withPort } from '../../support/database.ts'
import { whilePaused } from '../../support/replicas.ts'
import { type TcpProxy, tcpProxy } from '../../support/tcp-proxy.ts'

const SAVE = 'INSERT INTO notes VALUES ($1)'
const FIND = 'SELECT body FROM notes WHERE body = $1'

let cluster: Cluster
beforeAll(async () => {
  cluster = await startCluster({ replicas: 1 })
  for (const role of ['app', 'reader', 'limited', 'watcher']) {
    await cluster.query('primary', `CREATE ROLE ${role} LOGIN PASSWORD 'pw' IN ROLE pg_monitor`)
  }
  await cluster.query('primary', "CREATE ROLE bare LOGIN PASSWORD 'pw'")
  for (const database of ['shop', 'staging', 'managed']) {
    await cluster.query('primary', `CREATE DATABASE ${database}`)
    await run(
      database,
      `CREATE SCHEMA north; CREATE TABLE notes (body text); CREATE TABLE north.notes (body text);
       GRANT ALL ON SCHEMA north, public TO PUBLIC; GRANT ALL ON notes, north.notes TO PUBLIC`,
    )
  }
  await cluster.caughtUp()
})
afterAll(() => cluster?.close())

/** Runs SQL as the superuser. */
async function run(database: string, text: string): Promise<void> {
  const client = new pg.Client(cluster.url('primary').replace(/postgres$/, database))
  await client.connect()
  await client.query(text).finally(() => client.end())
}

function urlOf(node: string, { user = 'app', database = 'shop', path = '' } = {}): string {
  const options = path && `?options=${encodeURIComponent(`-c search_path=${path}`)}`
  return `postgres://${user}:pw@127.0.0.1:${portOf(cluster.url(node))}/${database}${options}`
}

async function open(config: TidemarkConfig): Promise<{ db: Tidemark; lines: string[] }> {
  const lines: string[] = []
  const db = await tidemark({
    guarantee: 'read-your-writes',
    waitForCatalog: true,
    secret: SECRET,
    logger: { warn: line => lines.push(line) },
    ...config,
  })
  onTestFinished(() => db.close())
  return { db, lines }
}

function poolOf(config: pg.PoolConfig): pg.Pool {
  const pool = new pg.Pool(config)
  onTestFinished(() => pool.end())
  return pool
}

async function proxyTo(node: string): Promise<TcpProxy> {
  const proxy = await tcpProxy(portOf(cluster.url(node)))
  onTestFinished(() => proxy.close())
  return proxy
}

let written = 0

/** Writes a row, lets the replica apply it, and expects to read it. Resolves to the node that served the read. */
async function writeAndRead(db: Tidemark): Promise<string | undefined> {
  const body = `note ${++written}`
  const session = db.session()
  await session.query(SAVE, [body])
  await cluster.caughtUp()
  expect((await session.query(FIND, [body])).rows).toEqual([{ body }])
  return session.lastOutcome?.node
}

const replicaServes = (db: Tidemark) => until(async () => (await writeAndRead(db)) === db.status()[1]!.node, 'the replica serves')

describe('addresses', () => {
  test("the application's pools may have a separate password", async () => {
    const [own, replica] = cluster.nodes.map(node =>
      poolOf({ host: '127.0.0.1', port: portOf(cluster.url(node)), user: 'app', password: 'pw', database: 'shop' }),
    )
    const { db, lines } = await open({ primary: own!, replicas: [replica!] })
    await replicaServes(db)
    expect(lines).toEqual([])
  })

  test('the primary of a list of hosts is found, and the monitor calls its password function', async () => {
    const hosts = ['replica-1', 'primary'].map(node => `127.0.0.1:${portOf(cluster.url(node))}`)
    let calls = 0
    const password = async () => (++calls > 0 ? 'pw' : '')
    const { db } = await open({ primary: ` postgres://bare:pw@${hosts}/shop\n`, monitor: { user: 'watcher', password } })
    await writeAndRead(db)
    expect(db.status().map(({ role, usable }) => [role, usable])).toEqual([
      ['replica', true],
      ['primary', true],
    ])
    expect(calls).toBeGreaterThan(1)
  })

  test('the primary may be given as its own replica', async () => {
    const replicas = [{ url: urlOf('primary'), name: 'again' }, urlOf('primary', { user: 'reader' })]
    const { db, lines } = await open({ primary: { url: urlOf('primary'), name: 'main' }, replicas })
    expect(await writeAndRead(db)).toBe('main')
    expect(db.status()).toMatchObject([{ node: 'main', usable: true }])
    expect(lines[0]).toBe('main and again are two addresses of the same server: this process uses only main')
  })
})

describe('a replica on which a statement means something else serves nothing', () => {
  test.each([
    [{}, { database: 'staging' }, /database "staging", and the primary's "shop"/],
    [{ path: 'north' }, {}, /search_path "public", and the primary's "north"/],
  ])('%j and %j', async (ofPrimary, ofReplica, problem) => {
    const { db, lines } = await open({ primary: urlOf('primary', ofPrimary), replicas: urlOf('replica-1', ofReplica) })
    expect(await writeAndRead(db)).toBe(db.status()[0]!.node)
    expect(db.status()[1]).toMatchObject({ usable: false, problem: expect.stringMatching(problem) })
    expect(lines.join()).toMatch(problem)
  })

  const inNorth = (connectionString: string) =>
    poolOf({ connectionString }).on('connect', client => void client.query('SET search_path = north'))

  test("also if only the primary's pool sets the search path", async () => {
    const { db } = await open({ primary: inNorth(urlOf('primary')), replicas: [urlOf('replica-1')] })
    await until(async () => {
      await writeAndRead(db)
      return !db.status()[1]!.usable
    }, 'the difference is found')
    expect(db.status()[1]!.problem).toMatch(/search_path/)
  })

  test('the same path by other means is no difference', async () => {
    const other = await open({ primary: urlOf('primary'), replicas: urlOf('replica-1', { path: 'PUBLIC' }) })
    await replicaServes(other.db)
    const { db } = await open({ primary: inNorth(urlOf('primary')), replicas: urlOf('replica-1', { path: 'north' }) })
    await replicaServes(db)
  })
})

describe('a replica that gives the same answers serves', () => {
  const withOptions = (node: string, options: string) => `${urlOf(node)}?options=${encodeURIComponent(options)}`

  test('settings that change no answer get no line', async () => {
    const replicas = withOptions('replica-1', '-c timezone=Etc/UTC -c work_mem=77MB -c statement_timeout=1h')
    const { db, lines } = await open({ primary: withOptions('primary', '-c timezone=UTC'), replicas })
    await replicaServes(db)
    expect(lines.join()).not.toContain('may fail a read')
  })
})

test('a primary that is undefined is named as the reason why none is known', async () => {
  const { db, lines } = await open({ primary: undefined as never, replicas: urlOf('replica-1') })
  expect(lines.join()).toContain('the option primary is undefined')
  await expect(db.session().query('CREATE TABLE never_created ()')).rejects.toThrow(
    /Check that the primary's URL is in the configuration/,
  )
  const found = await open({ primary: undefined as never, nodes: urlOf('primary') })
  expect(found.lines.join()).not.toContain('undefined')
})

describe('a pool that works serves', () => {
  test('while the server has no room for the monitor, also when all connections of the pool are busy', async () => {
    const { db, lines } = await open({
      primary: urlOf('primary', { user: 'limited' }),
      replicas: urlOf('replica-1'),
      ladder: [primary()],
      pool: { max: 1, idleTimeoutMillis: 0, connectionTimeoutMillis: 30_000 },
    })
    const { rows } = await db.pool.query('SELECT pg_backend_pid() AS pid')
    await run('shop', `ALTER ROLE limited CONNECTION LIMIT 0`)
    await run(
      'shop',
      `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'limited' AND pid <> ${rows[0]!.pid}`,
    )
    const limitations = () => lines.filter(line => /does not let the monitor connect.*too many connections/.test(line))
    await until(() => limitations().length > 0, 'the monitor is turned away')
    await writeAndRead(db)

    const client = await db.pool.connect()
    await client.query('BEGIN')
    // This user has no token, so the read first waits for a poll of the primary.
    const session = db.session(undefined, { user: 'ann' })
    const read = session.query('SELECT 1 AS n')
    await until(() => db.pool.waitingCount > 1, 'the poll has ended, and the read waits behind its query')
    expect(db.status()[0]!.usable).toBe(true)
    // That poll gave no position. An older one would not include all writes of this user.
    expect(session.history.uncertain).toBe(true)
    await client.query('COMMIT')
    client.release()
    expect((await read).rows).toEqual([{ n: 1 }])
    expect(limitations()).toHaveLength(1)
  })

  test.each([
    ['wrong', /password authentication failed for user "watcher"/],
    [() => Promise.reject(new Error('the vault is sealed')), /the vault is sealed/],
  ])("without the monitor's password: %s", async (password, reason) => {
    const { db, lines } = await open({ primary: urlOf('primary', { user: 'bare' }), monitor: { user: 'watcher', password } })
    await writeAndRead(db)
    expect(lines.filter(line => reason.test(line))).toHaveLength(1)
  })

  /** An address of `node` at which each new connection takes longer than a poll may. */
  async function slowUrlOf(node: string): Promise<string> {
    const proxy = await proxyTo(node)
    proxy.acceptAfterMs = 1_300
    return withPort(urlOf(node), proxy.port)
  }
  const SLOW = { pollTimeoutMs: 1_000, connectTimeoutMs: 20_000 }

  test('if connecting is slow, also after an idle time', async () => {
    const [own, replica] = await Promise.all(cluster.nodes.map(slowUrlOf))
    const { db } = await open({ primary: own!, replicas: replica, ...SLOW, idleAfterMs: 1, pool: { idleTimeoutMillis: 1 } })
    expect(db.status()[0]).toMatchObject({ role: 'primary', usable: true })
    await until(() => db.status()[0]!.ageMs > 0 && db.pool.totalCount === 0, 'the process is idle', 40_000)
    await db.wake()
    expect(db.status()[0]).toMatchObject({ role: 'primary', usable: true })
  })

  test('and a replica that connects slowly is taken in', async () => {
    const { db } = await open({ primary: urlOf('primary'), replicas: await slowUrlOf('replica-1'), ...SLOW })
    await replicaServes(db)
  })

  test('and another writable server that answers first gets no write', async () => {
    await using other = await startCluster({ replicas: 0 })
    const { db } = await open({ primary: await slowUrlOf('primary'), replicas: other.url('primary'), ...SLOW })
    await db.pool.query(SAVE, ['on the configured primary'])
    expect(db.status()[1]).toMatchObject({ usable: false, problem: expect.stringContaining('another system') })
  })
})

test('a server that refuses position queries is used like a plain pool, with one line', async () => {
  const functions = 'pg_current_wal_insert_lsn(), pg_last_wal_replay_lsn(), pg_stat_get_wal_receiver(), pg_control_system()'
  await run('managed', `REVOKE EXECUTE ON FUNCTION ${functions} FROM PUBLIC`)
  await cluster.caughtUp()
  const proxy = await proxyTo('primary')
  const url = withPort(urlOf('primary', { database: 'managed' }), proxy.port)
  const { db, lines } = await open({ primary: { url, name: 'main' }, replicas: urlOf('replica-1', { database: 'managed' }) })
  let internalQueries = 0
  proxy.onRequest = chunk => {
    if (chunk.includes('_lsn()')) internalQueries++
  }
  for (let times = 0; times < 3; times++) expect(await writeAndRead(db)).toBe('main')
  for (const options of [{ user: 'ann' }, { guarantee: 'monotonic-reads' }, { guarantee: 'latest' }] as const) {
    const session = db.session(undefined, options)
    await session.run(async () => {
      const client = await db.pool.connect()
      for (const text of ['BEGIN', "INSERT INTO notes VALUES ('in a transaction')", 'COMMIT']) await client.query(text)
      client.release()
    })
    const next = db.session(session.token(), options)
    expect((await next.query(FIND, ['in a transaction'])).rowCount).toBeGreaterThan(0)
    expect(next.lastOutcome).toMatchObject({ node: 'main', possiblyLost: false })
  }
  await db.eventual.query(FIND, ['any'])
  expect(internalQueries).toBe(0)
  expect(lines).toEqual([expect.stringMatching(/^main refuses .* like a plain pool.*permission denied for function/)])
  expect(db.status()[1]).toMatchObject({ usable: false, problem: expect.stringMatching(/refuses position queries/) })
  // The second authority may tell its system identifier.
  for (const authority of [url, cluster.url('primary')])
    expect(await writeAndRead((await open({ primary: { url, name: 'main' }, authority })).db)).toBe('main')

  // Allowing the queries loses no write, and the replica must catch up before it serves an earlier author.
  const author = db.session()
  await run('managed', `GRANT EXECUTE ON FUNCTION ${functions} TO PUBLIC`)
  await cluster.caughtUp()
  const { db: restarted } = await open({ primary: url, replicas: urlOf('replica-1', { database: 'managed' }) })
  await whilePaused(cluster, async () => {
    await author.query("INSERT INTO notes VALUES ('without a position')")
    const reader = restarted.session(author.token())
    expect([(await reader.query(FIND, ['without a position'])).rowCount, reader.freshness]).toEqual([1, 'fresh'])
  })
})
