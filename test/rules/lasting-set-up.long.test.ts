/** A plain pool never resets a connection, so what its setup has made lasts as long as the connection. */
import type { EventEmitter } from 'node:events'
import type * as mysql from 'mysql2'
import pg from 'pg'
import { expect, onTestFinished, test } from 'vitest'
import { tidemark as onMysql } from '../../src/engines/mysql/index.ts'
import { tidemark as onPostgres, type Tidemark } from '../../src/engines/postgres/index.ts'
import { PATIENCE_MS } from '../support/patience.ts'
import { until } from '../support/until.ts'
import { DRIVERS } from './table/drivers.ts'
import { describeRule, newId, REPLICA, type Servers } from './table/index.ts'

/** A pool of one. */
async function open(servers: Servers, options: object = {}): Promise<Tidemark> {
  const isMysql = servers.engine === 'mysql'
  const db = await ((isMysql ? onMysql : onPostgres) as typeof onPostgres)({
    primary: servers.url('primary'),
    pool: (isMysql ? { connectionLimit: 1 } : { max: 1 }) as object,
    pollTimeoutMs: PATIENCE_MS,
    logger: { warn() {} },
    ...options,
  })
  onTestFinished(() => db.close())
  return db
}

/** Resolves when the connection has been reset after these statements. */
async function useAndReset(pool: unknown, { engine }: Servers, ...statements: string[]): Promise<void> {
  const client = await DRIVERS[engine].checkOut(pool)
  for (const sql of [...statements, 'DELETE FROM notes WHERE id < 0']) await client.query(sql)
  client.release()
  await DRIVERS[engine].query(pool, 'DELETE FROM notes WHERE id < 0')
}

const inSessionMode = { pooler: { settings: { pool_mode: 'session' } } }

describeRule('a listener that runs once keeps its effects', inSessionMode, servers => {
  const driver = DRIVERS[servers.engine]
  const { event, set, tenant } =
    servers.engine === 'mysql'
      ? { event: 'connection', set: (name: string) => `SET @tenant = '${name}'`, tenant: 'CAST(@tenant AS CHAR)' }
      : { event: 'connect', set: (name: string) => `SET app.tenant = '${name}'`, tenant: "current_setting('app.tenant', true)" }
  const tenantOf = async (db: Tidemark) =>
    (await driver.query(db.pool, `/* tidemark: primary */ SELECT ${tenant} AS name`))[0].name

  test('its settings and listeners are restored, but it is not called again and writes no second row', async () => {
    const [db, id] = [await open(servers), newId()]
    const pool: EventEmitter = servers.engine === 'mysql' ? (db.pool as unknown as mysql.Pool).promise() : db.pool
    const [clients, heard] = [[], []] as [EventEmitter[], string[]]
    const rows = () => servers.cluster.query('primary', `SELECT id FROM notes WHERE id = ${id}`)
    pool.once(event, client => {
      heard.push('called')
      client.on('ping', () => heard.push('ping'))
      client.query(`INSERT INTO notes VALUES (${id})`, () => client.query(set('acme'), () => {}))
    })
    ;(db.pool as EventEmitter).on(event, client => clients.push(client))

    expect(await tenantOf(db)).toBe('acme')
    expect(await rows()).toHaveLength(1)
    await servers.cluster.query('primary', `DELETE FROM notes WHERE id = ${id}`)

    for (const other of ['ann', 'bob']) {
      await useAndReset(db.pool, servers, set(other))
      expect(await tenantOf(db)).toBe('acme')
    }

    clients.at(-1)!.emit('ping')
    expect(heard).toEqual(['called', 'ping'])
    expect(await rows()).toEqual([])
  })

  test("the primary's connection gets its settings although a replica's was the first", async () => {
    const db = await open(servers, { replicas: servers.url(REPLICA) })
    ;(db.pool as EventEmitter).once(event, client => client.query(set('acme')))

    await db.eventual.query('SELECT id FROM notes', [], { on: 'replica' })
    expect(await tenantOf(db)).toBe('acme')
  })

  // On MySQL, Tidemark opens all connections itself.
  if (servers.engine === 'mysql') return

  test("its settings are restored on the application's own pool", async () => {
    const primary = new pg.Pool({ connectionString: servers.url('primary'), max: 1 })
    onTestFinished(() => primary.end())
    let calls = 0
    primary.once('connect', client => client.query('SELECT 1', () => client.query(set(`call ${++calls}`), () => {})))
    const db = await open(servers, { primary, pool: undefined })
    expect(await tenantOf(db)).toBe('call 1')

    await useAndReset(db.pool, servers, set('ann'))
    expect(await tenantOf(db)).toBe('call 1')
  })
})

const onPostgresOnly = {
  ...inSessionMode,
  schema: () => ['CREATE VIEW locking AS SELECT pg_try_advisory_lock(77)', 'CREATE VIEW all_notes AS SELECT * FROM notes'],
  except: { MySQL: 'it has no LISTEN, and its only reset releases all locks' },
}

describeRule("other sessions notice no gap in a setup's channels and locks", onPostgresOnly, servers => {
  async function connect(): Promise<pg.Client> {
    const client = new pg.Client(servers.cluster.url('primary'))
    await client.connect()
    onTestFinished(() => client.end())
    return client
  }

  test('a notification during the reset arrives, but none of a channel of the last user', async () => {
    const [db, sender] = [await open(servers), await connect()]
    const received: string[] = []
    let [calls, beforeListen] = [0, async () => {}]
    db.pool.on('connect', async client => {
      if (calls++ > 0) await beforeListen()
      await client.query('LISTEN "New jobs"')
      client.on('notification', ({ payload }) => received.push(payload!))
    })
    beforeListen = async () => void (await sender.query(`NOTIFY own, 'own'; NOTIFY "New jobs", '${calls}'`))

    await useAndReset(db.pool, servers, 'LISTEN own')
    await useAndReset(db.pool, servers, 'LISTEN own')

    // No reset runs while the client is checked out, and notifications keep their order.
    const client = await db.pool.connect()
    const resets = calls - 1
    await sender.query(`NOTIFY "New jobs", 'last'`)
    await until(() => received.includes('last'), 'the last notification arrives').finally(() => client.release())

    expect(received.length).toBeGreaterThan(2)
    expect(received.slice(0, -1)).toEqual(Array.from({ length: resets }, (_, at) => String(at + 2)))
  })

  test.each([
    ['pg_advisory_lock_shared', '9', 'pg_advisory_unlock_shared'],
    ['pg_advisory_lock', '-5000000000', 'pg_advisory_unlock'],
    ['pg_advisory_lock', '-1, 2', 'pg_advisory_unlock'],
  ])('a migration waits for %s(%s) until it is unlocked, but not for the locks of a user', async (lock, key, unlock) => {
    const [db, migration] = [await open(servers, { replicas: servers.url(REPLICA), waitForCatalog: true }), await connect()]
    const locks = async (condition: string) =>
      (await servers.cluster.query('primary', `SELECT FROM pg_locks WHERE locktype = 'advisory' AND ${condition}`)).length
    db.pool.on('connect', client => client.query(`SELECT ${lock}(${key})`))
    await db.pool.query('DELETE FROM notes')
    const started = migration.query(`SELECT pg_advisory_xact_lock(${key})`)
    await until(async () => (await locks('NOT granted')) === 1, 'the migration waits')

    await useAndReset(db.pool, servers, 'SELECT pg_advisory_lock(77)')
    await db.pool.query('INSERT INTO notes SELECT $1 FROM locking', [newId()])
    for (const read of ['SELECT * FROM all_notes', 'SELECT * FROM all_notes; SELECT 1']) {
      await db.session().query(read, [], { on: 'primary' })
    }
    expect([await locks('NOT granted'), await locks('objid = 77')]).toEqual([1, 0])

    const client = await db.pool.connect()
    await client.query(`SELECT ${unlock}(${key})`)
    await started.finally(() => client.release())
  })
})
