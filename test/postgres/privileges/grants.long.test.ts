/** With only the rights from `tidemark grants`: what Tidemark can find out, and what its role can do. */
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { postgresAdmin } from '../../../src/engines/postgres/admin/postgres-admin.ts'
import type { TidemarkConfig } from '../../../src/engines/postgres/index.ts'
import { FUNCTION_SCHEMA, grantsFor, quoted } from '../../../src/engines/postgres/server/grants/grants.ts'
import { identifyServer, type RunQuery } from '../../../src/engines/postgres/server/internal-queries.ts'
import type { CheckRow } from '../../../src/engines/postgres/server/position-query.ts'
import { RememberedCheck } from '../../../src/engines/postgres/server/remembered-check.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { openWaiting, SECRET, until } from '../../support/database.ts'
import { failure } from '../../support/failover.ts'
import { PATIENCE_MS } from '../../support/patience.ts'
import { killPrimary } from '../../support/promotion.ts'

const USERS = 60
const SAVE = 'INSERT INTO notes (author) VALUES ($1)'
const COUNT = 'SELECT count(*)::int AS n FROM notes WHERE author = $1'

let cluster: Cluster

const urlAs = (user: string, node: string) => {
  const url = new URL(cluster.url(node))
  url.username = user
  url.password = 'secret'
  return url.href
}
const openAs = (user: string, config: Partial<TidemarkConfig> = {}) =>
  openWaiting(cluster, { nodes: cluster.nodes.map(name => ({ name, url: urlAs(user, name) })), ...config })

beforeAll(async () => {
  cluster = await startCluster({ replicas: 2 })
  await cluster.query('primary', 'CREATE TABLE notes (author text)')
  for (const role of ['app', 'monitored', 'bare', 'watcher']) {
    await cluster.query('primary', `CREATE ROLE ${role} LOGIN PASSWORD 'secret'`)
    await cluster.query('primary', `GRANT SELECT, INSERT ON notes TO ${role}`)
  }
  await cluster.query('primary', 'GRANT pg_monitor TO monitored')
  // More than once, as when a role is added.
  for (const roles of [['app'], ['watcher']]) await cluster.query('primary', grantsFor(roles))
  await cluster.caughtUp()
})
afterAll(() => cluster?.close())

describe('the role can do no more than before', () => {
  const client = async (user: string, config: object = {}) => {
    const opened = new pg.Client({ connectionString: urlAs(user, 'primary'), ...config })
    opened.on('error', () => {})
    await opened.connect()
    return opened
  }

  test.each([
    ['read a file', "SELECT pg_read_file('pg_hba.conf')"],
    ['list the log', 'SELECT * FROM pg_ls_waldir()'],
    ['become the owner of the function', 'SET ROLE tidemark_server'],
    ['replace the function', "CREATE OR REPLACE FUNCTION tidemark.server(boolean) RETURNS int LANGUAGE sql AS 'SELECT 1'"],
  ])('it cannot %s', async (_, text) => {
    const app = await client('app')
    expect(await failure(app.query(text))).toMatchObject({ code: '42501' })
    await app.end()
  })

  test('it cannot copy the cluster', async () => {
    expect(await failure(client('app', { replication: 'true' }))).toMatchObject({ code: '42501' })
  })

  test('it does not see the statements of others', async () => {
    const [app, bare] = [await client('app'), await client('bare')]
    const others = 'SELECT DISTINCT query, backend_type FROM pg_stat_activity WHERE usename IS DISTINCT FROM current_user'
    expect((await app.query(others)).rows).toEqual((await bare.query(others)).rows)
    expect(await failure(bare.query('SELECT * FROM tidemark.server(true)'))).toMatchObject({ code: '42501' })
    await app.end()
    await bare.end()
  })
})

test('a role with the grants sees as much of a server as a superuser', async () => {
  for (const node of cluster.nodes) {
    const rows = await Promise.all(
      [cluster.url(node), urlAs('app', node)].map(async connectionString => {
        const client = new pg.Client({ connectionString })
        await client.connect()
        const { row } = await identifyServer(undefined, async each => (await client.query<CheckRow>({ ...each })).rows[0])
        await client.end()
        return { incarnation: row.incarnation, timeline: row.timeline }
      }),
    )
    expect(rows[1]).toEqual(rows[0])
    expect(rows[0]!.incarnation.split('/')).toHaveLength(3)
  }
})

test('a function with that name that belongs to another user is not called', async () => {
  await cluster.query('primary', 'CREATE DATABASE other')
  const url = new URL(cluster.url('primary'))
  url.pathname = 'other'
  const client = new pg.Client(url.href)
  await client.connect()
  await client.query(`CREATE SCHEMA tidemark; GRANT USAGE ON SCHEMA tidemark TO PUBLIC;
    CREATE FUNCTION tidemark.server(boolean) RETURNS int SECURITY DEFINER LANGUAGE sql AS 'SELECT 1'; SET ROLE bare`)
  const { row } = await identifyServer(undefined, async each => (await client.query<CheckRow>({ ...each })).rows[0])
  expect(row).toMatchObject({ may_see: false, function_schema: null })
  await client.end()
})

test('a later check takes one query, and still calls only the right function', async () => {
  const client = new pg.Client(cluster.url('primary'))
  await client.connect()
  await client.query('SET ROLE app')
  const check = new RememberedCheck()
  let queries = 0
  const query: RunQuery = async internalQuery => {
    queries++
    return [await client.query<CheckRow>({ ...internalQuery })].flat().at(-1)?.rows[0]
  }

  const { incarnation } = (await check.identify(undefined, query)).row
  expect(queries).toBe(2)
  expect((await check.identify(undefined, query)).row).toMatchObject({ may_see: true, incarnation })
  expect(queries).toBe(3)

  const setOwner = (role: string) => cluster.query('primary', `ALTER FUNCTION tidemark.server(boolean) OWNER TO ${role}`)
  await setOwner('monitored')
  const { row } = await check.identify(undefined, query).finally(() => setOwner('tidemark_server'))
  await client.end()
  expect(row).toMatchObject({ may_see: false, function_schema: null })
})

describe('the SQL of the grants', () => {
  let own: Cluster
  /** Runs statements on one connection. Resolves to the rows of the last. */
  const run = async (user: string | undefined, database: string, ...texts: string[]) => {
    const url = Object.assign(new URL(own.url('primary')), user && { username: user, password: 'secret' }, { pathname: database })
    const client = new pg.Client(url.href)
    await client.connect()
    try {
      let rows: unknown[] = []
      for (const text of texts) ({ rows } = await client.query(text))
      return rows
    } finally {
      await client.end()
    }
  }
  const asSuperuser = (...texts: string[]) => run(undefined, 'postgres', ...texts)
  const schemaOf = (role: string) => [`SET ROLE ${quoted(role)}`, `SELECT ${FUNCTION_SCHEMA} AS schema`]

  beforeAll(async () => {
    own = await startCluster({ replicas: 1 })
    await asSuperuser(
      `CREATE ROLE admin LOGIN CREATEROLE PASSWORD 'secret'; GRANT pg_monitor TO admin WITH ADMIN OPTION;
       ALTER DATABASE postgres OWNER TO admin; CREATE ROLE app LOGIN PASSWORD 'secret'`,
    )
  })
  afterAll(() => own?.close())

  test('stops at the first error, and has changed nothing', async () => {
    expect(await failure(run('admin', 'postgres', grantsFor(['app', 'nobody'])))).toMatchObject({ code: '42704' })
    expect(await asSuperuser("SELECT FROM pg_roles WHERE rolname LIKE 'tidemark%'")).toEqual([])
  })

  test("works for an administrator that is no superuser, twice, and leaves it none of the owner's privileges", async () => {
    const isOwner = "SELECT pg_has_role('tidemark_server', 'USAGE') AS owner"
    expect(await run('admin', 'postgres', grantsFor(['app']), grantsFor(['app']), isOwner)).toEqual([{ owner: false }])
    expect(await run('app', 'postgres', 'SELECT newest_timeline FROM tidemark.server(true)')).toEqual([
      { newest_timeline: '00000001' },
    ])
  })

  test('is not advised again by status once that administrator has run it', async () => {
    await run('admin', 'postgres', grantsFor(['app']))
    const url = Object.assign(new URL(own.url('primary')), { username: 'app', password: 'secret' }).href
    const options = { guarantee: 'read-your-writes', secret: SECRET, connectTimeoutMs: PATIENCE_MS, pollTimeoutMs: PATIENCE_MS }
    const [group] = await postgresAdmin([url], options).examine()
    const db = await group!.open()
    const problems = group!.servers[0]!.problems(db.status()[0]!, true)
    await db.close()

    const { advice } = problems.find(({ found }) => found.includes('timeline history'))!
    expect(advice).toContain('list every standby')
    expect(advice).not.toContain('grants')
  })

  test.each(['a"b', "a'b", 'a$grants$b', 'a\nb', 'a\\b', 'a%Ib', 'Ünï', 'a\u202eb'])(
    'lets the role %j call the function, and does not keep it from being dropped',
    async role => {
      await asSuperuser(`CREATE ROLE ${quoted(role)}`, grantsFor([role]))
      expect(await asSuperuser(...schemaOf(role))).toEqual([{ schema: 'tidemark' }])
      await asSuperuser(`DROP ROLE ${quoted(role)}`)
    },
  )

  test('works for a role that inherits no rights', async () => {
    await asSuperuser('CREATE ROLE alone NOINHERIT', grantsFor(['alone']))
    expect(await asSuperuser(...schemaOf('alone'))).toEqual([{ schema: 'tidemark' }])
  })

  test("keeps out of an application's schema with the name tidemark", async () => {
    await asSuperuser('CREATE DATABASE taken')
    const schema = await run(undefined, 'taken', 'CREATE SCHEMA tidemark', grantsFor(['app']), ...schemaOf('app'))
    expect(schema).toEqual([{ schema: 'tidemark_server' }])
    expect(await run('app', 'taken', "SELECT has_schema_privilege('tidemark', 'USAGE') AS may")).toEqual([{ may: false }])
  })

  test('a role with the name tidemark goes on creating its tables, and reads from replicas', async () => {
    await asSuperuser("CREATE ROLE tidemark LOGIN PASSWORD 'secret'", 'CREATE DATABASE named OWNER tidemark')
    await run(undefined, 'named', grantsFor(['tidemark']))
    await run('tidemark', 'named', 'CREATE TABLE notes (author text)')
    await own.caughtUp()
    const as = { username: 'tidemark', password: 'secret', pathname: 'named' }
    const nodes = own.nodes.map(name => ({ name, url: Object.assign(new URL(own.url(name)), as).href }))
    await using db = await openWaiting(own, { nodes })
    const session = db.session()
    await until(async () => {
      await session.query('SELECT FROM public.notes')
      return session.lastOutcome!.node === 'replica-1'
    }, 'the replica serves')
  })
})

describe('Tidemark sends its internal queries as another user than the application', () => {
  const asWatcher = () => openAs('bare', { monitor: { user: 'watcher', password: 'secret' } })

  test('the time-outs and signals of the application end its statements on the server', async () => {
    const db = await asWatcher()
    const running = "SELECT FROM pg_stat_activity WHERE state = 'active' AND query = 'SELECT pg_sleep(3600)'"
    const isRunning = async () => (await Promise.all(cluster.nodes.map(name => cluster.query(name, running)))).flat().length > 0
    const text = 'SELECT pg_sleep(3600)'
    const abort = new AbortController()
    const aborted = failure(db.session().query(text, [], { signal: abort.signal }))
    await until(isRunning, 'it runs')
    abort.abort(new Error('enough'))
    expect(await aborted).toMatchObject({ message: 'enough' })
    const timed = failure(db.session().query({ text, query_timeout: 2_000 } as pg.QueryConfig))
    await until(isRunning, 'the next one runs')
    expect(await timed).toMatchObject({ message: 'Query read timeout' })
    await until(async () => !(await isRunning()), 'nothing runs any more')
    await db.close()
  })

  test('names are resolved as for the application', async () => {
    for (const sql of [
      'CREATE SCHEMA watching',
      'GRANT USAGE ON SCHEMA watching TO watcher',
      `CREATE FUNCTION watching.lower(text) RETURNS text VOLATILE LANGUAGE sql AS 'SELECT $1'`,
      'ALTER ROLE watcher SET search_path = watching, pg_catalog, public',
    ]) {
      await cluster.query('primary', sql)
    }
    await cluster.caughtUp()
    const db = await asWatcher()
    const session = db.session()
    await session.query('SELECT lower(author) FROM notes')
    expect(session.lastOutcome).toMatchObject({ node: expect.stringMatching(/^replica/), reroutes: 0 })
    await db.close()
  })
})

test('after a failover and a restart no loss is reported for writes that survived', async () => {
  const before = await openAs('app')
  const tokens = await Promise.all(
    Array.from({ length: USERS }, async (_, n) => {
      const session = before.session(undefined, { user: String(n) })
      await session.query(SAVE, [n])
      // Of a user without a token nothing is known before the primary has been read.
      await session.query(COUNT, [n])
      return session.token()
    }),
  )
  await cluster.caughtUp()
  await before.close()
  await killPrimary(cluster, { successor: 'replica-1' })
  await cluster.promote('replica-1')
  await cluster.caughtUp('replica-2')
  await cluster.restart('replica-1')

  const countReports = async (user: string, config: Partial<TidemarkConfig> = {}) => {
    const db = await openAs(user, config)
    try {
      await until(() => db.status().some(({ node, timeline }) => node === 'replica-2' && timeline === 2), 'replica-2 follows')
      let count = 0
      const nodes = new Set<string>()
      for (const [n, token] of tokens.entries()) {
        const session = db.session(token, { user: String(n) })
        expect((await session.query(COUNT, [n])).rows).toEqual([{ n: 1 }])
        nodes.add(session.lastOutcome!.node)
        if (session.lastOutcome!.possiblyLost) count++
      }
      if (count === 0) expect(nodes).toContain('replica-2')
      return count
    } finally {
      await db.close()
    }
  }
  expect(await countReports('app')).toBe(0)
  expect(await countReports('bare', { monitor: { user: 'watcher', password: 'secret' } })).toBe(0)
  // Control: this role may see where servers are, and not what a failover has kept.
  expect(await countReports('monitored')).toBe(USERS)
})
