import { expect, onTestFinished, test } from 'vitest'
import { partsOf } from '../support/inside.ts'
import { until } from '../support/until.ts'
import { APPLICATIONS } from './table/applications.ts'
import { DRIVERS } from './table/drivers.ts'
import { describeRule, newId, REPLICA, type Servers } from './table/index.ts'

const PATIENT = { pollTimeoutMs: 20_000, idleAfterMs: 300_000 }
const ONE_CONNECTION = { postgres: { max: 1 }, mysql: { connectionLimit: 1 } }
const SETTINGS = { postgres: ['SET ROLE pg_monitor', "SET TIME ZONE 'Asia/Tokyo'"], mysql: ['SET ROLE NONE'] }
const except = { PgBouncer: 'no statement reaches it' }

/** A session's client that has no connection yet. */
async function checkOut(servers: Servers, limits = {}) {
  const { engine } = servers
  const options = {
    guarantee: 'read-your-writes',
    ...PATIENT,
    ...limits,
    secret: 'a secret of enough bytes',
    pool: ONE_CONNECTION[engine],
    logger: { warn() {} },
  }
  const { db, close } = await APPLICATIONS.library({ servers, options, login: undefined, ormOptions: {} })
  const client = await DRIVERS[engine].checkOut(db.session().pool)
  onTestFinished(async () => {
    client.release()
    await close()
  })

  /** The primary's pool is full until `first` has failed. Only then is its timeout short, so a busy machine fails nothing else. */
  async function expectAllToFail(first: () => Promise<unknown>, ...others: readonly (() => Promise<unknown>)[]) {
    const primary = partsOf(db).core.executor.targetOf(partsOf(db).core.cluster.primary!)
    const limits = engine === 'mysql' ? Reflect.get(primary, 'options') : primary.pool.options
    const lease = await primary.acquired()
    Object.assign(limits, engine === 'mysql' ? { waitForConnections: false } : { connectionTimeoutMillis: 50 })

    const failing = first().finally(() => {
      Object.assign(limits, engine === 'mysql' ? { waitForConnections: true } : { connectionTimeoutMillis: 0 })
      lease.release()
    })
    const results = await Promise.allSettled([failing, ...others.map(send => send())])

    expect(results[0].status).toBe('rejected')
    for (const result of results) expect(result).toEqual(results[0])
  }

  return { db, client, expectAllToFail, query: (sql: string) => () => client.query(sql) }
}

describeRule('statements fail with the one before them that got no connection', { except }, servers => {
  test('behind BEGIN, while a later ROLLBACK and a retry work', async () => {
    const { client, expectAllToFail, query } = await checkOut(servers)
    const insert = `INSERT INTO notes VALUES (${newId()})`

    await expectAllToFail(query('BEGIN'), query(insert), query('ROLLBACK'))

    await Promise.all(['ROLLBACK', 'BEGIN', insert, 'COMMIT'].map(client.query))
  })

  test.each(SETTINGS[servers.engine])('behind %s', async set => {
    const { client, expectAllToFail, query } = await checkOut(servers)

    await expectAllToFail(query(set), query('SELECT id FROM notes'), () => client.stream('SELECT id FROM notes'))
  })

  test('behind a cursor or a stream', async () => {
    const { client, expectAllToFail, query } = await checkOut(servers)

    await expectAllToFail(() => client.stream('SELECT id FROM notes FOR UPDATE'), query('SELECT 1'))
  })

  test('behind a setting that cannot leave its replica, except for the end of the transaction', async () => {
    const { client, expectAllToFail, query } = await checkOut(servers)
    let rollback: Promise<unknown> | undefined
    const readAndRollBack = () => {
      const reading = client.query('SELECT 1')
      rollback = client.query('ROLLBACK')
      return reading
    }
    const nodeOfRead = async () =>
      servers.nodeAt((await query(`/* tidemark: replica */ SELECT port FROM ${servers.here}`)())[0].port)
    await until(async () => (await nodeOfRead()) === REPLICA, 'the replica serves')
    await client.query('/* tidemark: replica */ START TRANSACTION READ ONLY')

    await expectAllToFail(query(SETTINGS[servers.engine][0]), readAndRollBack)

    await rollback
  })

  test('but not behind an error of the server', async () => {
    const { client } = await checkOut(servers)

    const results = await Promise.allSettled(['INSERT INTO missing VALUES (1)', 'SELECT 1'].map(client.query))

    expect(results.map(({ status }) => status)).toEqual(['rejected', 'fulfilled'])
  })

  test("a hinted report gets the timeout of a healthy replica's queue, while another read moves to the primary", async () => {
    const { db } = await checkOut(servers, { connectTimeoutMs: 3_000 })
    const where = `SELECT port FROM ${servers.here}`
    const rungOf = async (sql: string) => {
      const session = db.session()
      await session.query(sql)
      return session.lastOutcome?.rung
    }
    await until(async () => (await rungOf(`/* tidemark: replica */ ${where}`)) === 'replica', 'the replica serves')

    // A single read that keeps the replica's only connection.
    const endRead = await new Promise<() => void>(onSent => {
      void partsOf(db).core.executor.read('eventual', { on: 'replica' }, async lease => {
        await new Promise<void>(onSent)
        lease.release()
        return { result: undefined }
      })
    })
    const endings = await Promise.all([rungOf(`/* tidemark: replica */ ${where}`).catch(String), rungOf(where)]).finally(endRead)

    expect(endings).toEqual([expect.stringMatching(/timeout|no connection/i), 'primary'])
  })
})
