/** A replica answers only with the primary's settings. Each answer is compared with a direct connection's. */
import pg from 'pg'
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { type Tidemark, type TidemarkConfig, tidemark } from '../../../src/engines/postgres/index.ts'
import { differencesOf, sampleSettings } from '../../../src/engines/postgres/server/settings/settings-sample.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { portOf, SECRET, until } from '../../support/database.ts'
import { PATIENCE_MS } from '../../support/patience.ts'

const DAY = 'SELECT at::text FROM events'
const DOCS = 'SELECT tenant FROM docs'
const SEARCH = "SELECT word FROM words WHERE word % 'pos' ORDER BY word"
const PLAIN = 'SELECT count(*) FROM words'

let cluster: Cluster
beforeAll(async () => {
  cluster = await startCluster({ replicas: 1, settings: { timezone: 'UTC', shared_preload_libraries: 'auto_explain' } })
  await cluster.query(
    'primary',
    `CREATE ROLE app LOGIN PASSWORD 'pw' IN ROLE pg_monitor; ALTER ROLE app SET app.tenant = 'a';
     CREATE TABLE events AS SELECT timestamptz '2030-01-01 23:00+00' AS at;
     CREATE TABLE docs AS SELECT unnest(ARRAY['a', 'b']) AS tenant; ALTER TABLE docs ENABLE ROW LEVEL SECURITY;
     CREATE POLICY own ON docs USING (tenant = current_setting('app.tenant', true));
     CREATE EXTENSION pg_trgm; CREATE TABLE words AS SELECT unnest(ARRAY['postgres', 'pasta']) AS word;
     CREATE FUNCTION setting(name text) RETURNS text STABLE LANGUAGE sql AS 'SELECT current_setting(name, true)';
     GRANT ALL ON events, docs, words TO app`,
  )
  await cluster.caughtUp()
})
afterAll(() => cluster?.close())

const urlOf = (node: string, options = '') =>
  `postgres://app:pw@127.0.0.1:${portOf(cluster.url(node))}/postgres?options=${encodeURIComponent(options)}`

async function open(config: Partial<TidemarkConfig> = {}): Promise<{ db: Tidemark; lines: string[] }> {
  const lines: string[] = []
  const servers = { primary: urlOf('primary'), replicas: urlOf('replica-1') }
  const db = await tidemark({
    guarantee: 'read-your-writes',
    secret: SECRET,
    logger: { warn: line => lines.push(line) },
    waitForCatalog: true,
    ...servers,
    ...config,
  })
  onTestFinished(() => db.close())
  return { db, lines }
}

async function onConnection<T>(url: string, work: (client: pg.Client) => Promise<T>): Promise<T> {
  const client = new pg.Client(url)
  await client.connect()
  return work(client).finally(() => client.end())
}

const directly = (text: string) => onConnection(urlOf('primary'), async client => (await client.query(text)).rows)

/** Changes a setting on one server, until the test ends. */
async function alterSystem(node: string, name: string, value: string): Promise<void> {
  const alter = (to: string) =>
    onConnection(cluster.url(node), async client => {
      for (const text of ['SELECT show_limit()', `ALTER SYSTEM SET ${name} = ${to}`, 'SELECT pg_reload_conf()'])
        await client.query(text)
    })
  onTestFinished(() => alter('DEFAULT'))
  await alter(`'${value}'`)
}

async function read(db: Tidemark, text: string): Promise<{ role: string; rows: unknown[] }> {
  const session = db.session()
  const { rows } = await session.query(text)
  return { role: session.lastOutcome?.node === db.status()[0]!.node ? 'primary' : 'replica', rows }
}

/** Waits until a server of this role gives the rows of a direct connection. */
async function servedBy(role: string, db: Tidemark, text: string): Promise<void> {
  const isRight = async () => JSON.stringify(await read(db, text)) === JSON.stringify({ role, rows: await directly(text) })
  await until(isRight, `the ${role} gives the right rows of ${text}`)
}

/** Reads meanwhile, since an idle process asks no server. */
const untilLogged = (db: Tidemark, lines: readonly string[], line: RegExp, text = PLAIN) =>
  until(() => read(db, text).then(() => line.test(lines.join())), `${line} is logged`)

test('a replica with another built-in setting serves nothing, from the first read on', async () => {
  const { db, lines } = await open({ replicas: urlOf('replica-1', '-c timezone=Asia/Tokyo') })
  expect(await read(db, DAY)).toEqual({ role: 'primary', rows: await directly(DAY) })
  expect(lines).toEqual([expect.stringMatching(/timezone "Asia\/Tokyo", and the primary's "UTC"/)])
})

test('a replica serves current_setting() of each setting that is compared, and of no other', async () => {
  const { db } = await open()
  const sample = await onConnection(urlOf('primary'), client =>
    sampleSettings(async text => (await client.query(text)).rows[0], []),
  )
  const withValue = (name: string, value: string) => ({ ...sample, listed: new Map([[name, value]]) })
  const compared = [...sample.listed.keys()].filter(
    name => differencesOf(withValue(name, 'a'), withValue(name, 'b')).grave.length > 0,
  )
  expect(compared).toContain('timezone')

  const calls = [...compared, 'search_path', 'TimeZone'].map((name, at) => `current_setting('${name}') AS c${at}`)
  await servedBy('replica', db, `SELECT ${calls.join()} FROM events`)
  expect((await read(db, "SELECT current_setting('work_mem') FROM events")).role).toBe('primary')
})

test('a reload of one server takes the replica out, and that of the other brings it back', async () => {
  const { db, lines } = await open()
  await servedBy('replica', db, DAY)
  await db.session().query('UPDATE events SET at = at')
  await alterSystem('primary', 'datestyle', 'German')
  await untilLogged(db, lines, /datestyle "ISO, MDY", and the primary's "German/)
  expect(await read(db, DAY)).toEqual({ role: 'primary', rows: await directly(DAY) })
  await alterSystem('replica-1', 'datestyle', 'German')
  await servedBy('replica', db, DAY)
})

test('the polls alone notice a reload', async () => {
  const { db, lines } = await open()
  await servedBy('replica', db, DAY)
  const { query } = pg.Client.prototype
  const spy = vi.spyOn(pg.Client.prototype, 'query').mockImplementation(function (this: pg.Client, ...args) {
    return args[0]?.name === 'tidemark_stamp' ? Promise.reject(new Error('no query of its own')) : query.apply(this, args)
  })
  onTestFinished(() => spy.mockRestore())

  await alterSystem('primary', 'datestyle', 'German')
  await untilLogged(db, lines, /datestyle "ISO, MDY", and the primary's "German/)
})

test('the polls go on if the role loses the right to see reloads', async () => {
  const { db } = await open()
  await servedBy('replica', db, PLAIN)
  await cluster.query('primary', 'REVOKE EXECUTE ON FUNCTION pg_conf_load_time FROM PUBLIC')
  onTestFinished(() => cluster.query('primary', 'GRANT EXECUTE ON FUNCTION pg_conf_load_time TO PUBLIC'))
  await cluster.caughtUp()

  // The poll that is refused costs its connection. The next one asks for the stamp separately.
  const spy = vi.spyOn(pg.Client.prototype, 'query')
  onTestFinished(() => spy.mockRestore())
  const hasLastingConnection = () => {
    const senders = spy.mock.contexts.filter((_, at) => spy.mock.calls[at]![0]?.name === 'tidemark_stamp')
    return [...Map.groupBy(senders, client => client).values()].some(({ length }) => length >= 4)
  }
  await until(() => read(db, PLAIN).then(hasLastingConnection), 'one connection has asked several times')
  await servedBy('replica', db, PLAIN)
})

test("an extension's setting keeps only the reads that use it on the primary", async () => {
  const { db, lines } = await open()
  await servedBy('replica', db, SEARCH)
  const before = await directly(SEARCH)
  await alterSystem('primary', 'pg_trgm.similarity_threshold', '0.1')
  await untilLogged(db, lines, /pg_trgm/, SEARCH)
  expect(await read(db, SEARCH)).toEqual({ role: 'primary', rows: await directly(SEARCH) })
  expect(await directly(SEARCH)).not.toEqual(before)
  await servedBy('replica', db, PLAIN)
  expect(lines).toEqual([expect.stringContaining('pg_trgm.similarity_threshold')])
})

test('a setting that only logs keeps no read from the replica, unless the read names it', async () => {
  const NAMED = "SELECT current_setting('auto_explain.log_min_duration') FROM events"
  await alterSystem('replica-1', 'auto_explain.log_min_duration', '10min')
  const { db, lines } = await open()

  await servedBy('replica', db, SEARCH)
  expect(lines).toEqual([])
  await untilLogged(db, lines, /auto_explain/, NAMED)
  await servedBy('primary', db, NAMED)
})

test("with DEFERRABLE as the default, a read that runs code does not wait for another user's transaction", async () => {
  const url = urlOf('primary', '-c default_transaction_isolation=serializable -c default_transaction_deferrable=on')
  const { db } = await open({ primary: url, pool: { statement_timeout: PATIENCE_MS } })
  await servedBy('primary', db, `/* tidemark: primary */ ${DOCS}`)

  await onConnection(url, async other => {
    await other.query("BEGIN; INSERT INTO words VALUES ('uncommitted')")
    for (const text of [DOCS, `${DOCS}; ${DOCS}`]) {
      const results = [await db.session().query(`/* tidemark: primary */ ${text}`)].flat()
      expect(results.at(-1)!.rows).toEqual([{ tenant: 'a' }])
    }
  })
})

test("a tenant that only the primary's pool sets is never read on the replica, and is not logged", async () => {
  const primary = new pg.Pool({ connectionString: urlOf('primary') })
  primary.on('connect', client => void client.query("SET app.tenant = 'b'; SET app.key = 'hidden'"))
  onTestFinished(() => primary.end())
  const { db, lines } = await open({ primary, waitForCatalog: false })
  const isLogged = async () => {
    expect(await read(db, `${DOCS} WHERE current_setting('app.key', true) <> ''`)).toEqual({
      role: 'primary',
      rows: [{ tenant: 'b' }],
    })
    return lines.length > 0
  }
  await until(isLogged, 'the difference is found')
  expect(lines.join()).toContain('app.key')
  expect(lines.join()).not.toContain('hidden')
})

test('after ALTER ROLE … SET, reads and writes both get the new tenant', async () => {
  const { db } = await open({ pool: { max: 1, idleTimeoutMillis: 0 } })
  await servedBy('replica', db, DOCS)
  await cluster.query('primary', "ALTER ROLE app SET app.tenant = 'b'")
  onTestFinished(async () => void (await cluster.query('primary', "ALTER ROLE app SET app.tenant = 'a'")))
  await servedBy('replica', db, DOCS)
  const writesAsB = async () => (await db.pool.query('UPDATE docs SET tenant = tenant RETURNING tenant')).rows[0]!.tenant === 'b'
  await until(writesAsB, "the primary's connection is replaced")
})

test('the primary serves a read whose setting has a computed name', async () => {
  const { db } = await open()
  await servedBy('replica', db, PLAIN)
  expect((await read(db, "SELECT setting('app.tenant') FROM words")).role).toBe('primary')
})

test('a setting that the role may not read does not keep other reads from the replica', async () => {
  const { db } = await open()
  await cluster.query(
    'primary',
    "CREATE VIEW risky AS SELECT CASE WHEN false THEN current_setting('data_directory') END; GRANT SELECT ON risky TO app; REVOKE pg_monitor FROM app; GRANT pg_read_all_stats TO app",
  )
  await cluster.caughtUp()
  await servedBy('primary', db, 'TABLE risky')
  await servedBy('replica', db, DOCS)
})

test('a timeout that only one server sets is logged, and the replica serves', async () => {
  const { db, lines } = await open()
  await alterSystem('primary', 'statement_timeout', '1h')
  await untilLogged(db, lines, /statement_timeout/)
  await servedBy('replica', db, PLAIN)
  expect(lines).toEqual([expect.stringMatching(/statement_timeout "0", and the primary's "3600000"/)])
})
