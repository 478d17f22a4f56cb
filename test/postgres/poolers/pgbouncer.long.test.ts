/**
 * Each server is reached through a PgBouncer of its own, and nothing says so to Tidemark. The engine contract runs through PgBouncer, too
 * (`test/engines/pgbouncer.long.test.ts`); here is what only a pooler does.
 */

import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import pg from 'pg'
import Cursor from 'pg-cursor'
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { DEFAULT_LADDER } from '../../../src/core/routing/fastest.ts'
import { destroy } from '../../../src/engines/postgres/driver/driver.ts'
import {
  type PostgresSession,
  postgresTokenStore,
  type Tidemark,
  type TidemarkConfig,
} from '../../../src/engines/postgres/index.ts'
import { grantsFor } from '../../../src/engines/postgres/server/grants/grants.ts'
import { tokenExchange } from '../../../src/http/index.ts'
import type { Events } from '../../../src/index.ts'
import { singleReplica } from '../../../src/modes/strategies/single-replica.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { DEFAULT_POLL_TIMEOUT, openWaiting, portOf, until } from '../../support/database.ts'
import { failure } from '../../support/failover.ts'
import { type PgBouncer, pgBouncerMissing, type Settings, startPgBouncer } from '../../support/pgbouncer.ts'
import { tlsMissing, tlsOnly } from '../../support/tls-only.ts'

if (pgBouncerMissing !== undefined) console.warn(`test/postgres/poolers/pgbouncer.long.test.ts: ${pgBouncerMissing}`)

const SAVE = 'INSERT INTO counters (author, n) VALUES ($1, $2)'
const LATEST = 'SELECT coalesce(max(n), 0)::int AS n FROM counters WHERE author = $1'

interface Queryable {
  query(text: string, values: unknown[]): Promise<{ rows: unknown[] }>
}

/** An author's newest number. */
async function latest(queryable: Queryable, author: string): Promise<number> {
  return ((await queryable.query(LATEST, [author])).rows as { n: number }[])[0]!.n
}

const WRITES: Record<string, (session: PostgresSession, author: string, n: number) => Promise<unknown>> = {
  'a statement': (session, author, n) => session.query(SAVE, [author, n]),
  'a transaction': (session, author, n) => session.transaction(client => client.query(SAVE, [author, n])),
  'a function': (session, author, n) => session.query('SELECT save($1, $2)', [author, n]),
  'several statements': (session, author, n) => session.query(`SELECT 1; INSERT INTO counters VALUES ('${author}', ${n})`),
  'a call': (session, author, n) => session.query('CALL save_and_commit($1, $2)', [author, n]),
}
const READS: Record<string, (session: PostgresSession, author: string) => Promise<number>> = {
  'a statement': latest,
  'a read-only transaction': (session, author) =>
    session.transaction(client => latest(client, author), { readOnly: true, isolationLevel: 'repeatable read' }),
  'a cursor': async (session, author) => {
    const client = await session.pool.connect()
    const cursor = client.query(new Cursor<{ n: number }>(LATEST, [author]))
    const [row] = await cursor.read(1)
    await cursor.close()
    client.release()
    return row!.n
  },
}

let cluster: Cluster
let poolers: readonly PgBouncer[] = []
let db: Tidemark

/** `settings` are those of the poolers; `user` has the password `secret`. */
async function open(config: Partial<TidemarkConfig> = {}, settings: Settings = {}, user?: string): Promise<void> {
  const options = { settings: { default_pool_size: 3, ...settings }, users: { [user ?? 'app']: 'secret' } }
  poolers = await Promise.all(cluster.urls.map(url => startPgBouncer(url, options)))
  const nodes = cluster.nodes.map((name, index) => {
    const url = new URL(poolers[index]!.url)
    if (user !== undefined) Object.assign(url, { username: user, password: 'secret' })
    return { name, url: url.href }
  })
  db = await openWaiting(cluster, { nodes, ...config })
}

const name = `with PgBouncer${pgBouncerMissing === undefined ? '' : ` (${pgBouncerMissing})`}`
describe.skipIf(pgBouncerMissing !== undefined)(name, () => {
  beforeAll(async () => {
    cluster = await startCluster({ replicas: 2 })
    for (const sql of [
      'CREATE TABLE counters (author text, n int)',
      "CREATE FUNCTION save(a text, n int) RETURNS void LANGUAGE sql AS 'INSERT INTO counters VALUES (a, n)'",
      `CREATE PROCEDURE save_and_commit(a text, n int) LANGUAGE plpgsql
       AS 'BEGIN INSERT INTO counters VALUES (a, n); COMMIT; END'`,
      'CREATE TABLE once (n int PRIMARY KEY)',
      'CREATE TABLE late (n int UNIQUE DEFERRABLE INITIALLY DEFERRED)',
      'INSERT INTO once VALUES (1)',
      'INSERT INTO late VALUES (1)',
    ]) {
      await cluster.query('primary', sql)
    }
    await cluster.caughtUp()
  })
  afterAll(() => cluster?.close())
  afterEach(async () => {
    await db?.close()
    await Promise.all(poolers.map(pooler => pooler.close()))
    await Promise.all(cluster.replicas.map(name => cluster.lag(name, 0)))
  })

  test("a client's set-up reaches its statements and its deferred transaction, and no other client of the pooler", async () => {
    await open({ deferBegin: true }, { default_pool_size: 1 })
    // PgBouncer itself would carry TimeZone and DateStyle.
    const BYTES = "'a'::bytea::text AS bytes, pg_is_in_recovery() AS replica"
    const read = `SELECT ${BYTES}`
    const write = `INSERT INTO counters VALUES ('set-up', 1) RETURNING ${BYTES}`
    const client = await db.session().pool.connect()
    const rows: unknown[] = []
    try {
      for (const text of ['SET bytea_output = escape', read, 'BEGIN', read, 'COMMIT', write])
        rows.push(...(await client.query(text)).rows)
    } finally {
      client.release()
    }
    expect(rows).toEqual([true, true, false].map(replica => ({ bytes: 'a', replica })))
    for (const { url } of poolers) {
      const other = new pg.Pool({ connectionString: url })
      expect((await other.query(read).finally(() => other.end())).rows[0].bytes).toBe('\\x61')
    }
  })

  test('authors see every write on the very next read, however they write and read', async () => {
    // Thirty authors share three sessions of each pooler with the monitor.
    await open({ pollTimeoutMs: 60_000, connectTimeoutMs: 60_000 })
    const served = new Set<string>()
    const authorOf = (write: string, read: string, guarantee: 'read-your-writes' | 'monotonic-reads') => {
      const session = db.session(undefined, { guarantee })
      const name = `${write}, ${read}, ${guarantee}`
      const expectToRead = async (n: number) => expect([name, await READS[read]!(session, name)]).toEqual([name, n])
      const writeAndRead = (n: number) => WRITES[write]!(session, name, n).then(() => expectToRead(n))
      return { session, name, expectToRead, writeAndRead }
    }
    const pairs = Object.keys(WRITES).flatMap(write => Object.keys(READS).map(read => [write, read] as const))
    const authors = pairs.flatMap(pair => [authorOf(...pair, 'read-your-writes'), authorOf(...pair, 'monotonic-reads')])

    // On a busy machine, a short lag is over before a read has had its turn. So the first round meets paused replicas.
    await Promise.all(cluster.replicas.map(name => cluster.pause(name)))
    try {
      await Promise.all(authors.map(({ writeAndRead }) => writeAndRead(1)))
      const withoutSession = await Promise.all(authors.map(({ name }) => latest(db.eventual, name)))
      expect(withoutSession).toContain(0)
    } finally {
      await Promise.all(cluster.replicas.map(name => cluster.resume(name)))
    }

    await Promise.all(cluster.replicas.map(name => cluster.lag(name, 100)))
    const goOn = async ({ session, name, expectToRead, writeAndRead }: (typeof authors)[number]) => {
      for (let n = 2; n <= 10; n++) await writeAndRead(n)

      const isOnReplica = async () => {
        await expectToRead(10)
        const { node } = session.lastOutcome!
        if (node !== 'primary') served.add(node)
        return node !== 'primary'
      }
      await until(isOnReplica, `a replica serves: ${name}`, 60_000)
    }
    await Promise.all(authors.map(goOn))
    expect([...served].sort()).toEqual(cluster.replicas)
    expect(db.status().map(({ usable }) => usable)).toEqual([true, true, true])
  })

  test('a token store in the database serves many users at once, in transaction mode', async () => {
    const failures: Events['tidemark:warning'][] = []
    const note = (event: unknown) => void failures.push(event as Events['tidemark:warning'])
    subscribe('tidemark:warning', note)
    try {
      await open({ store: postgresTokenStore(), storeTimeoutMs: 5_000 }, { pool_mode: 'transaction' })
      const users = Array.from({ length: 50 }, (_, i) => `user ${i}`)
      for (let n = 1; n <= 10; n++) {
        await Promise.all(users.map(user => db.session(undefined, { user }).query(SAVE, [user, n])))
        const seen = await Promise.all(users.map(user => latest(db.session(undefined, { user }), user)))
        expect(new Set(seen)).toEqual(new Set([n]))
      }
      expect(failures).toEqual([])
    } finally {
      unsubscribe('tidemark:warning', note)
    }
  })

  test('a role with nothing but the grants of `tidemark grants` is served by replicas', async () => {
    await cluster.query('primary', "CREATE ROLE app LOGIN PASSWORD 'secret'")
    await cluster.query('primary', 'GRANT SELECT, INSERT ON counters TO app')
    await cluster.query('primary', grantsFor(['app']))
    await cluster.caughtUp()
    await open({}, {}, 'app')
    const session = db.session()
    await session.query(SAVE, ['app', 1])
    await until(async () => {
      expect(await latest(session, 'app')).toBe(1)
      return session.lastOutcome!.node !== 'primary'
    }, 'a replica serves')
  })

  test("if only the monitor's user has the privileges, the primary serves, and one line per replica says why", async () => {
    await cluster.query('primary', "CREATE ROLE clerk LOGIN PASSWORD 'secret'")
    await cluster.query('primary', 'GRANT SELECT ON counters TO clerk')
    await cluster.caughtUp()
    const { username: user, password } = new URL(cluster.url('primary'))
    const lines: string[] = []
    const advice = () => lines.filter(line => line.includes('npx --no tidemark grants clerk'))
    await open({ monitor: { user, password }, logger: { warn: line => lines.push(line) } }, {}, 'clerk')
    const session = db.session()
    const readAndGetServer = () => latest(session, 'clerk').then(() => session.lastOutcome?.node)

    await until(
      async () => {
        expect(await readAndGetServer()).toBe('primary')
        return advice().length >= 2 && (db.stats().reads.reroutes.unreachable ?? 0) > 2
      },
      'both replicas are reported, and one was tried again',
      60_000,
    )

    await cluster.query('primary', grantsFor(['clerk']))
    await expect.poll(readAndGetServer).not.toBe('primary')
    expect(advice()).toHaveLength(2)
  })

  test('a failed write gives the reason, leaves no transaction open, and does not make its session uncertain', async () => {
    await open({ pool: { max: 1 } })
    const session = db.session()
    const failing = [
      ['INSERT INTO once VALUES ($1)', [1], '23505'],
      // Fails when it is committed.
      ['INSERT INTO late VALUES ($1)', [1], '23505'],
      ['INSERT INTO once VALUES ($1)', ['x'], '22P02'],
      ['INSERT INTO nowhere VALUES ($1)', [1], '42P01'],
    ] as const
    for (const [text, values, code] of failing) {
      expect(await failure(session.query(text, [...values]))).toMatchObject({ code })
      expect(session.history.uncertain).toBe(false)
    }
    const inTransaction = async () => {
      await session.transaction(client => client.query('INSERT INTO late VALUES (1)'))
    }
    expect(await failure(inTransaction())).toMatchObject({ code: '23505' })
    expect((await db.pool.query('INSERT INTO once VALUES (2) RETURNING n')).rows).toEqual([{ n: 2 }])
    const left = "SELECT FROM pg_stat_activity WHERE state LIKE 'idle in transaction%'"
    expect(await cluster.query('primary', left)).toEqual([])
  })

  test("the primary restarts while its pooler pauses: a POST's read completes", async () => {
    await open({ pollTimeoutMs: 60_000, connectTimeoutMs: 60_000 })
    const post = () => tokenExchange(db)(new Headers(), { method: 'POST' }).session
    await post().query(SAVE, ['poster', 1])
    await latest(post(), 'poster')
    await poolers[0]!.command('PAUSE')
    const read = latest(post(), 'poster')
    await cluster.restart('primary')
    await poolers[0]!.command('RESUME')
    expect(await read).toBe(1)
  })

  test('the servers restart while the poolers pause: all statements complete, and no read misses a write', async () => {
    // The monitor has to wait, too.
    await open({ pollTimeoutMs: 60_000, connectTimeoutMs: 60_000 })
    const authors = Array.from({ length: 10 }, (_, i) => ({ name: `held back ${i}`, session: db.session() }))
    for (const { name, session } of authors) await session.query(SAVE, [name, 1])
    await cluster.caughtUp()
    // From here on, so that a replica still lacks these writes after its restart.
    await Promise.all(cluster.replicas.map(name => cluster.lag(name, 3_600_000)))
    for (const { name, session } of authors) await session.query(SAVE, [name, 2])
    await Promise.all(poolers.map(pooler => pooler.command('PAUSE')))
    const turns = authors.map(async ({ name, session }) => {
      const transaction = session.transaction(client => client.query(SAVE, [name, 3]))
      await Promise.all([session.query(SAVE, [name, 3]), transaction])
      return latest(session, name)
    })
    for (const name of cluster.nodes) await cluster.restart(name)
    await Promise.all(poolers.map(pooler => pooler.command('RESUME')))
    expect(await Promise.all(turns)).toEqual(authors.map(() => 3))
  })

  test('a pooler makes the monitor wait behind everybody else: no node drops out, and nothing fails', async () => {
    await open({ pollTimeoutMs: 700, pool: { max: 12 } }, { default_pool_size: 1 })
    const readers = (count: number, seconds: number) =>
      Promise.all(Array.from({ length: count }, () => db.eventual.query(`/* tidemark: replica */ SELECT pg_sleep(${seconds})`)))
    // Opens the connections, which keeps this process busy.
    await readers(24, 0.01)
    const unusable: string[] = []
    const note = (message: unknown) => {
      const { node, usable } = message as Events['tidemark:node']
      if (!usable) unusable.push(node)
    }
    subscribe('tidemark:node', note)
    // Each replica has one session for all of them: whoever asks waits for more than a second.
    await readers(72, 0.1)
    unsubscribe('tidemark:node', note)
    expect(unusable).toEqual([])
  })

  test('after a statement that breaks half-way, no other caller gets its answer', async () => {
    await open({ pool: { max: 3 } })
    const strangers = poolers.map(({ url }) => new pg.Pool({ connectionString: url, max: 3 }))
    let isOver = false
    const querying = strangers.map(async pool => {
      for (let n = 0; !isOver; n++) expect((await pool.query('SELECT $1::int AS n', [n])).rows).toEqual([{ n }])
    })
    for (let turn = 0; turn < 40; turn++) {
      const author = db.session()
      const work = Array.from({ length: 9 }, (_, n) => author.query(SAVE, ['cut', n]).then(() => latest(author, 'cut')))
      const done = Promise.allSettled(work)
      await Promise.race(work).catch(() => {})
      // As when a process is killed.
      for (const client of (db.pool as unknown as { readonly _clients: readonly pg.Client[] })._clients) destroy(client as never)
      await done
    }
    isOver = true
    await Promise.all(querying)
    await Promise.all(strangers.map(pool => pool.end()))
  })

  test('a signal ends a statement on the server, and nobody else’s', async () => {
    await open()
    const running = "SELECT FROM pg_stat_activity WHERE state = 'active' AND query = 'SELECT pg_sleep(3600)'"
    const isRunning = async () => (await Promise.all(cluster.nodes.map(name => cluster.query(name, running)))).flat().length > 0
    const abort = new AbortController()
    const neighbours = Promise.all([1, 2, 3, 4].map(() => db.session().query('SELECT pg_sleep(1)')))
    const ended = db.session().query('SELECT pg_sleep(3600)', [], { signal: abort.signal })
    await until(isRunning, 'it runs')
    abort.abort(new Error('enough'))
    await expect(ended).rejects.toThrow('enough')
    await until(async () => !(await isRunning()), 'it has ended on the server')
    await neighbours
  })

  test.skipIf(tlsMissing)('a cancel request has TLS if its connection has (needs openssl)', async () => {
    const front = await tlsOnly(cluster.url('primary'))
    onTestFinished(front.close)
    db = await openWaiting(cluster, { nodes: [{ name: 'primary', url: front.url }], pool: { ssl: { ca: front.certificate } } })
    const running = "SELECT FROM pg_stat_activity WHERE state = 'active' AND query = 'SELECT pg_sleep(3600)'"
    const isRunning = async () => (await cluster.query('primary', running)).length > 0
    const abort = new AbortController()
    const ended = db.session().query('SELECT pg_sleep(3600)', [], { signal: abort.signal })
    await until(isRunning, 'it runs')
    abort.abort(new Error('enough'))
    await expect(ended).rejects.toThrow('enough')
    expect(front.refused()).toBe(0)
    await until(async () => !(await isRunning()), 'it has ended on the server')
  })

  test.each([
    ['a read', '/* tidemark: replica */ SELECT pg_sleep(3600)'],
    ['a write', "INSERT INTO counters SELECT 'slow', 1 FROM pg_sleep(3600)"],
  ])('the driver’s own time-out ends %s on the server', async (_, text) => {
    await open()
    const running = `SELECT FROM pg_stat_activity WHERE state = 'active' AND query = $$${text}$$`
    const isRunning = async () => (await Promise.all(cluster.nodes.map(name => cluster.query(name, running)))).flat().length > 0
    const slow = { text, query_timeout: 2_000 } as pg.QueryConfig
    const client = await db.session().pool.connect()
    await client.query('BEGIN')
    const ended = [failure(db.session().query(slow)), failure(client.query(slow))]
    await until(isRunning, 'it runs')
    for (const error of await Promise.all(ended)) expect(error).toMatchObject({ message: 'Query read timeout' })
    client.release()
    await until(async () => !(await isRunning()), 'it has ended on the server')
  })

  test('a read that is not known to be quick runs only once', async () => {
    await cluster.query('primary', 'DROP FUNCTION IF EXISTS told()')
    await cluster.query(
      'primary',
      `CREATE FUNCTION told() RETURNS void STABLE LANGUAGE plpgsql AS 'BEGIN RAISE NOTICE ''told''; PERFORM pg_sleep(0.2); END'`,
    )
    await cluster.caughtUp()
    await open({ pool: { max: 10 } }, { default_pool_size: 10 })
    let notices = 0
    db.pool.on('connect', client => client.on('notice', () => notices++))
    // Each has a session of its own behind the pooler, and most of those are new.
    await Promise.all(Array.from({ length: 10 }, () => db.eventual.query('/* tidemark: replica */ SELECT told()')))
    expect(notices).toBe(10)
  })

  test('a migration that the replicas lack: the primary answers', async () => {
    await open()
    const text = 'SELECT extra FROM once WHERE n = 1'
    await Promise.all(cluster.replicas.map(name => cluster.pause(name)))
    try {
      await cluster.query('primary', 'ALTER TABLE once ADD COLUMN extra int DEFAULT 7')
      const session = db.session()
      expect((await session.query(text)).rows).toEqual([{ extra: 7 }])
      expect(session.lastOutcome).toMatchObject({ node: 'primary', fallback: 'behind', reroutes: 1 })
      const inTransaction = db.session().transaction(client => client.query(text), { readOnly: true })
      expect((await inTransaction).rows).toEqual([{ extra: 7 }])
    } finally {
      await Promise.all(cluster.replicas.map(name => cluster.resume(name)))
    }
  })

  test('the server of a pooler is down: its reads go to other servers, and later it is used again', async () => {
    await open(DEFAULT_POLL_TIMEOUT)
    const server = async () => {
      const session = db.session(undefined, { ladder: [singleReplica('replica-1', 0)[0]!, ...DEFAULT_LADDER] })
      await latest(session, 'nobody')
      return session.lastOutcome!.node
    }
    await until(async () => (await server()) === 'replica-1', 'replica-1 serves')
    // On replica-1, a read lasts until the server is killed.
    const seconds = `CASE inet_server_port() WHEN ${portOf(cluster.url('replica-1'))} THEN 3600 ELSE 0.5 END`
    const running = "SELECT FROM pg_stat_activity WHERE wait_event = 'PgSleep'"
    const underWay = Promise.all(
      [1, 2, 3, 4].map(() => db.session().query(`/* tidemark: replica */ SELECT pg_sleep(${seconds})`)),
    )
    await until(async () => (await cluster.query('replica-1', running)).length > 0, 'a read is under way there')
    await cluster.kill('replica-1')
    await underWay
    for (let n = 0; n < 100; n++) expect(await server()).not.toBe('replica-1')
    await cluster.start('replica-1')
    await until(async () => (await server()) === 'replica-1', 'replica-1 serves again')
  })

  test.each([
    ['session', 'is gone with its user', ''],
    // As with a plain pool: the documentation says so.
    ['transaction', 'stays with the pooler', 'a'],
  ])('pool_mode = %s: a setting %s', async (pool_mode, _, left) => {
    // With a second server connection, a poll could hold the one with the setting while the query runs.
    await open({ pool: { max: 1 } }, { pool_mode, default_pool_size: pool_mode === 'transaction' ? 1 : 3 })
    const client = await db.pool.connect()
    await client.query("SET app.tenant = 'a'")
    await client.query('SELECT 1')
    client.release()
    const { rows } = await db.pool.query("SELECT coalesce(current_setting('app.tenant', true), '') AS tenant")
    expect(rows).toEqual([{ tenant: left }])
  })
})
