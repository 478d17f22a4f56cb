/** Under READ COMMITTED, a read-only transaction moves to the primary whenever its replica cannot go on. */
import { once } from 'node:events'
import pg from 'pg'
import Cursor from 'pg-cursor'
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { NeedsPrimaryError, type Tidemark } from '../../src/engines/postgres/index.ts'
import { primary, replica, wait } from '../../src/index.ts'
import type { Cluster } from '../../src/testing/index.ts'
import { openWaiting, until } from '../support/database.ts'
import { afterChecks } from '../support/replicas.ts'
import { withClient } from './setup.ts'
import { openFor, startTenants } from './tenants.ts'

const NOTES = 'select title, pg_is_in_recovery() as replica from notes'
const ON_REPLICA = [{ title: 'of a', replica: true }]
const ON_PRIMARY = [{ title: 'of a', replica: false }]
const AS_TENANT = "set local role member; set local app.tenant = 'a'"
const IN_TRANSACTION = "from pg_stat_activity where state = 'idle in transaction'"

let cluster: Cluster
let db: Tidemark
beforeAll(async () => {
  // PostgreSQL's default: the replay waits this long for a reader's locks.
  cluster = await startTenants({ max_standby_streaming_delay: '30s' })
  db = await openWaiting(cluster, { connectTimeoutMs: 20_000 })
}, 120_000)
afterEach(async () => {
  for (const node of cluster.nodes) await cluster.thaw(node)
  await cluster.resume('replica-1')
  await cluster.caughtUp()
})
afterAll(async () => {
  await db?.close()
  await cluster?.close()
})

/** A transaction that has made its settings, and has read from the replica. */
async function begun(settings: readonly (string | pg.QueryConfig)[] = [AS_TENANT], begin = 'begin read only', on = db) {
  const session = on.session()
  let client!: pg.PoolClient
  const notes = async () => (await client.query(NOTES)).rows
  onTestFinished(() => client?.release())

  const { result } = await afterChecks(async () => {
    // A client that a late check has sent to the primary stays there.
    client?.release(true)
    client = await session.pool.connect()
    for (const each of [begin, ...settings]) await client.query(each)
    return notes()
  })
  expect(result).toEqual(ON_REPLICA)
  return { session, client, notes }
}

/** Resolves when the monitor has found that a server of this role does not answer. */
function untilMissed(on: Tidemark, role: 'primary' | 'replica'): Promise<unknown> {
  const isMissed = () => on.status().some(node => !node.usable && (node.role === 'primary') === (role === 'primary'))
  return until(isMissed, `the ${role} has missed a poll`)
}

/** Opens a cursor, and resolves when it has been sent. It names nothing, so it needs no check of the catalog on the primary. */
async function sentCursor(client: pg.PoolClient): Promise<Cursor> {
  const cursor = client.query(new Cursor('select 7 as n'))
  await until(() => Reflect.get(cursor, 'state') !== 'initialized', 'the cursor is sent')
  return cursor
}

describe('its local settings travel', () => {
  const json = JSON.stringify([
    ['role', 'member'],
    ['app.tenant', 'a'],
  ])
  test.each<[string, (string | pg.QueryConfig)[]]>([
    ['SET LOCAL', ['set local role member', "set local app.tenant = 'b'", "set local app.tenant = 'a'"]],
    ['parameters', [{ text: 'select set_config($1, $2, true), set_config($3, $4, true)', values: JSON.parse(json).flat() }]],
    ['several in one text', ["select set_config('app.tenant', 'a', true); set local role member"]],
    ['an array', [{ text: 'select set_config(el->>0, el->>1, true) from json_array_elements($1::json) el', values: [json] }]],
    ['savepoints', [AS_TENANT, 'savepoint s', "select set_config('app.tenant', 'b', true)", 'rollback to s']],
  ])('%s', async (_, settings) => {
    const { client, notes } = await begun(settings)
    await client.query('select volatile()')
    expect(await notes()).toEqual(ON_PRIMARY)
    await expect(client.query("insert into plain values ('no')")).rejects.toMatchObject({ code: '25006' })
    await client.query('rollback')
    expect((await client.query('select title from notes')).rowCount).toBe(2)
  })

  test('as two arrays, which the application may change afterwards', async () => {
    const text = 'select set_config(key, value, true) from unnest($1::text[], $2::text[]) as settings(key, value)'
    const values = [
      ['role', 'app.tenant'],
      ['member', 'a'],
    ]
    const { client, notes } = await begun([{ text, values }])
    values[1]![1] = 'b'

    await client.query('select volatile()')

    expect(await notes()).toEqual(ON_PRIMARY)
  })

  test('by their values: no expression runs again', async () => {
    let calls = 0
    const computed = { text: "select set_config('app.calls', $1, true)", values: [{ toPostgres: () => String(++calls) }] }
    const fromTable = "select set_config('app.tenant', (select tenant from plain), true)"
    const { client, notes } = await begun([fromTable, computed, 'set local role member'])
    const before = calls
    await cluster.query('primary', "update plain set tenant = 'b'")
    onTestFinished(async () => void (await cluster.query('primary', "update plain set tenant = 'a'")))
    const { rows } = await client.query("select volatile(), current_setting('app.calls') as calls")
    expect(rows[0].calls).toBe(String(before))
    expect(calls).toBe(before)
    expect(await notes()).toEqual(ON_PRIMARY)
  })

  test('with their savepoints', async () => {
    const { client, notes } = await begun([AS_TENANT, 'savepoint s'])
    await client.query("set local app.tenant = 'b'")
    await expect(client.query('select 1 / 0')).rejects.toMatchObject({ code: '22012' })
    await expect(client.query('select volatile()')).rejects.toMatchObject({ code: '25P02' })
    await client.query('rollback to s')
    await client.query("set local app.tenant = 'b'")
    await client.query('select volatile()')
    await client.query('rollback to s')
    expect(await notes()).toEqual(ON_PRIMARY)
  })
})

test.each([
  'set transaction read write',
  'set transaction_read_only = off',
  'begin read write',
  'set transaction isolation level serializable',
  'set transaction deferrable',
])('after a read, it refuses: %s', async text => {
  const { client } = await begun()
  await expect(client.query(text)).rejects.toMatchObject({ code: '25001' })
  await client.query('rollback')
})

describe('it moves', () => {
  test.each([
    ['select pg_advisory_xact_lock(1)', 'primary-only'],
    ['select from unlogged', 'primary-only'],
    ['select 1 /* tidemark: primary */', 'requested'],
  ])('for %s', async (text, reason) => {
    const { session, client, notes } = await begun()
    await client.query(text)
    expect(session.lastOutcome).toMatchObject({ node: 'primary', reason, fallback: undefined })
    expect(await notes()).toEqual(ON_PRIMARY)
    expect(session.lastOutcome).toMatchObject({ node: 'primary', reason: 'transaction' })
    expect(await cluster.query('replica-1', `select ${IN_TRANSACTION}`)).toEqual([])
  })

  test('for a column that the replica lacks', async () => {
    const { session, client, notes } = await begun()
    await cluster.pause('replica-1')
    await cluster.query('primary', 'alter table plain add fresh int default 7')
    expect((await client.query('select fresh from plain')).rows).toEqual([{ fresh: 7 }])
    expect(session.lastOutcome).toMatchObject({ node: 'primary', reason: 'behind', fallback: 'behind' })
    expect(await notes()).toEqual(ON_PRIMARY)
  })

  test('for a write that its session has made on another connection', async () => {
    const { session, notes } = await begun()
    await cluster.pause('replica-1')
    await session.query("update plain set tenant = 'a'")
    expect(await notes()).toEqual(ON_PRIMARY)
  })

  test.each([NOTES, 'commit'])('when its connection has ended before %s, and the client hears of no error', async text => {
    const { client } = await begun()
    const heard: unknown[] = []
    client.on('error', error => heard.push(error)).on('end', () => heard.push('end'))
    await cluster.query('replica-1', `select pg_terminate_backend(pid, 20000) ${IN_TRANSACTION}`)
    expect(await client.query(text)).toMatchObject(text === NOTES ? { rows: ON_PRIMARY } : { command: 'COMMIT' })
    expect(heard).toEqual([])
  })

  test('when its replica falls silent during a read', async () => {
    const own = await openFor(cluster, { pollTimeoutMs: 3_000 })
    const { session, notes } = await begun(undefined, undefined, own)
    await cluster.freeze('replica-1')
    expect(await notes().finally(() => cluster.thaw('replica-1'))).toEqual(ON_PRIMARY)
    expect(session.lastOutcome).toMatchObject({ node: 'primary', reason: 'replica-failed' })
  })

  test.each([
    ['in the transaction', 'set local lock_timeout = 0'],
    ['after the transaction', 'commit'],
  ])('when its replica falls silent before the first row of a cursor %s, and the client hears of no error', async (_, before) => {
    const own = await openFor(cluster, { pollTimeoutMs: 6_000 })
    const { client, notes } = await begun(undefined, undefined, own)
    const heard: unknown[] = []
    client.on('error', error => heard.push(error)).on('end', () => heard.push('end'))
    await client.query(before)

    await cluster.freeze('replica-1')
    const reading = client.query(new Cursor(`${NOTES} where tenant = 'a'`)).read(10)
    expect(await reading.finally(() => cluster.thaw('replica-1'))).toEqual(ON_PRIMARY)
    expect(await notes()).toContainEqual(ON_PRIMARY[0])
    expect(heard).toEqual([])
  })

  test('when its replica falls silent before a first statement that cannot start over, or a closed cursor', async () => {
    const own = await openFor(cluster, { pollTimeoutMs: 6_000 })
    const querying = await begun(undefined, undefined, own)
    const closing = await begun(undefined, undefined, own)
    for (const { client } of [querying, closing]) {
      for (const each of ['commit', 'begin read only', AS_TENANT]) await client.query(each)
    }

    await cluster.freeze('replica-1')
    await closing.client.query(new Cursor(NOTES)).close()
    const [result] = await once(querying.client.query(new pg.Query(NOTES)), 'end')
    expect(result.rows).toEqual(ON_PRIMARY)
    for (const { notes } of [querying, closing]) expect(await notes()).toEqual(ON_PRIMARY)
  })
})

describe('it stays', () => {
  test('with a cursor that has delivered a row, although its replica misses a poll', async () => {
    const own = await openFor(cluster, { pollTimeoutMs: 6_000 })
    const { client } = await begun(undefined, undefined, own)
    const cursor = client.query(new Cursor(`${NOTES}, (values (1), (2)) as twice`))
    expect(await cursor.read(1)).toEqual(ON_REPLICA)

    await cluster.freeze('replica-1')
    await untilMissed(own, 'replica').finally(() => cluster.thaw('replica-1'))
    expect(await cursor.read(10)).toEqual(ON_REPLICA)
  })

  test('open after a cursor was closed unread, although its replica misses a poll', async () => {
    const own = await openFor(cluster, { pollTimeoutMs: 6_000 })
    const { client, notes } = await begun(undefined, undefined, own)

    await cluster.freeze('replica-1')
    const closing = (await sentCursor(client)).close()
    await untilMissed(own, 'replica')
    await cluster.thaw('replica-1')
    await closing
    expect(await notes()).toMatchObject([{ title: 'of a' }])
  })

  test('with a cursor that no primary could take over, although its replica misses a poll', async () => {
    const own = await openFor(cluster, { pollTimeoutMs: 6_000 })
    const { client } = await begun(undefined, undefined, own)
    await cluster.freeze('primary')
    await untilMissed(own, 'primary')

    const cursor = await sentCursor(client)
    await cluster.freeze('replica-1')
    const reading = cursor.read(10)
    await untilMissed(own, 'replica')
    await cluster.thaw('replica-1')
    expect(await reading).toEqual([{ n: 7 }])
  })

  test.each([
    ['a cursor', 'begin read only', ['declare c cursor for select 1']],
    ['a snapshot', 'begin isolation level repeatable read read only', []],
    ['a snapshot by SET TRANSACTION', 'begin read only', ['set transaction isolation level repeatable read']],
  ])('with %s', async (_, begin, before) => {
    const { client, notes } = await begun([...before, AS_TENANT], begin)
    await expect(client.query('select volatile()')).rejects.toThrow(NeedsPrimaryError)
    expect(await notes()).toEqual(ON_REPLICA)
  })

  test('after SHOW', async () => {
    await begun([AS_TENANT, 'show timezone'])
  })

  test('as it was, if the primary has no connection for it', async () => {
    const own = await openFor(cluster, { pool: { max: 2 }, connectTimeoutMs: 3_000 })
    const { client, notes } = await begun(undefined, undefined, own)
    const others = await Promise.all([own.pool.connect(), own.pool.connect()])
    const failure = await client.query('select 1 /* tidemark: primary */').catch(error => error)
    for (const other of others) other.release()
    expect(failure).toBeInstanceOf(Error)
    expect(await notes()).toEqual(ON_REPLICA)
  })

  test('ended, once the application has heard that its connection broke', async () => {
    const { client, notes } = await begun(undefined, 'begin isolation level repeatable read read only')
    client.on('error', () => {})
    await cluster.query('replica-1', `select pg_terminate_backend(pid, 20000) ${IN_TRANSACTION}`)
    await expect(notes()).rejects.toThrow()
    await expect(client.query('commit')).rejects.toThrow()
  })

  test('ended, if the application has terminated it', async () => {
    const { client, notes } = await begun()
    await db.pool.query('select pg_terminate_backend($1)', [(client as unknown as { processID: number }).processID])
    await until(async () => (await cluster.query('replica-1', `select ${IN_TRANSACTION}`)).length === 0, 'it has ended')
    await expect(notes()).rejects.toThrow()
  })
})

test('with latest, twelve migrations and a killed replica cause no error and no stall', async () => {
  const ladder = [replica(), wait({ budgetMs: 2_000 }), primary()]
  const latest = await openFor(cluster, { guarantee: 'latest', ladder })
  /** Runs `event` between the reads of a transaction that holds locks on the replica. `false`: it began elsewhere. */
  const page = (event: () => Promise<unknown>, column: string) =>
    withClient(latest.pool, async client => {
      for (const text of ['begin read only', AS_TENANT]) await client.query(text)
      const isOnReplica: boolean = (await client.query(NOTES)).rows[0].replica
      if (isOnReplica) await event()
      if (isOnReplica) expect((await client.query('select * from plain')).fields.map(({ name }) => name)).toContain(column)
      if (isOnReplica) expect((await client.query(NOTES)).rows).toEqual(ON_PRIMARY)
      expect((await client.query('commit')).command).toBe('COMMIT')
      return isOnReplica
    })
  const replayWaits = async () => (await cluster.query('replica-1', 'select from pg_locks where not granted')).length > 0
  for (let n = 1; n <= 12; n++) {
    const migrate = async () => {
      await cluster.query('primary', `alter table notes add c${n} int; alter table plain add c${n} int`)
      await until(replayWaits, 'the replay waits for the locks of the transaction')
    }
    await until(() => page(migrate, `c${n}`), 'a transaction begins on the replica', 60_000)
  }
  // After a stall, the replica would have ended the transaction for a conflict with recovery.
  expect(latest.stats().reads.reroutes).toEqual({ 'not-caught-up': expect.any(Number) })
  await until(() => page(() => cluster.kill('replica-1'), 'c12'), 'a transaction begins on the replica', 60_000)
  expect(await page(async () => {}, 'c12')).toBe(false)
  expect(latest.stats().reads.refused).toEqual({})
  await cluster.start('replica-1')
}, 240_000)
