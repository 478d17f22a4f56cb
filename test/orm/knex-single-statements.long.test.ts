/** On PostgreSQL, Knex's single reads and writes skip the checked-out client. Nobody may notice, except by the cost. */
import { execFile } from 'node:child_process'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { promisify } from 'node:util'
import type { Knex } from 'knex'
import type pg from 'pg'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { DEFER_CLIENT, type DeferringPool } from '../../src/engines/postgres/pool/deferred-client.ts'
import { PoolRequests } from '../../src/engines/postgres/pool/pool-requests.ts'
import { primary } from '../../src/index.ts'
import { attach } from '../../src/orm/knex/index.ts'
import { PATIENCE_MS } from '../support/patience.ts'
import { expectOnReplica, inSession, newId, useServers } from './servers.ts'

const require = createRequire(import.meta.url)
const TENANT = "SELECT current_setting('app.tenant', true) AS tenant"

const servers = useServers('postgres', () => [
  'CREATE ROLE member',
  "CREATE TABLE orders AS SELECT unnest(ARRAY['a', 'b']) AS tenant",
  'GRANT SELECT ON orders TO member',
  'ALTER TABLE orders ENABLE ROW LEVEL SECURITY',
  "CREATE POLICY own ON orders USING (tenant = current_setting('app.tenant'))",
])

type Method = (this: unknown, ...args: unknown[]) => unknown

function patch(owner: object, name: string, wrap: (original: Method) => Method): () => void {
  const original = Reflect.get(owner, name)
  const wasOwn = Object.hasOwn(owner, name)
  Reflect.set(owner, name, wrap(original))

  const restore = () => void (wasOwn ? Reflect.set(owner, name, original) : Reflect.deleteProperty(owner, name))
  onTestFinished(restore)
  return restore
}

async function checkoutsIn(work: () => PromiseLike<unknown>): Promise<number> {
  const checkOut = vi.spyOn(PoolRequests.prototype, 'checkOut')
  try {
    await work()
    return checkOut.mock.calls.length
  } finally {
    checkOut.mockRestore()
  }
}

describe.each(['knex2', 'knex'])('%s', name => {
  const knex = require(name)

  function create(connection: object = {}): Knex {
    const orm: Knex = knex({ client: 'pg', connection: { ...servers.login(), ...connection }, log: { warn() {} } })
    onTestFinished(() => orm.destroy())
    return orm
  }

  async function attached(orm = create()) {
    const db = await attach(orm, servers.options())
    await expectOnReplica(db, () => orm('here'))
    return { orm, db }
  }

  test('a single read needs no checked-out client in a session', async () => {
    const { orm, db } = await attached()

    await expect.poll(() => checkoutsIn(() => inSession(db, () => orm('here').first()))).toBe(0)
    await expect.poll(() => checkoutsIn(() => inSession(db, () => orm.raw('SELECT * FROM here')))).toBe(0)
    expect(await orm('here')).toEqual([{ node: 'primary' }])
  })

  test('a single write needs no checked-out client, and its session sees it', async () => {
    const { orm, db } = await attached()
    const writes = [
      () => orm('notes').insert({ id: 701 }),
      () => orm('notes').where({ id: 701 }).update({ id: 702 }),
      () => orm.raw('DELETE FROM notes WHERE id = 702'),
    ]

    for (const write of writes) {
      const session = db.session()
      expect(await checkoutsIn(() => session.run(write))).toBe(0)
      expect(session.lastWrite).toMatchObject({ acknowledged: true, position: expect.any(String) })
    }
    expect(await orm('notes').whereIn('id', [701, 702])).toEqual([])
  })

  test('connection state, timeouts and streams get a client', async () => {
    const { orm, db } = await attached()
    const checkoutsOf = (work: () => PromiseLike<unknown>) => checkoutsIn(() => inSession(db, work))
    const withLateTimeout = orm('here').on('start', (builder: Knex.QueryBuilder) => void builder.timeout(PATIENCE_MS))

    expect(
      await checkoutsOf(() => orm.raw("UPDATE notes SET id = length(set_config('app.tenant', 'a', false)) WHERE false")),
    ).toBe(1)
    expect(await checkoutsOf(() => orm.raw('SELECT pg_advisory_xact_lock(1)'))).toBe(1)
    expect(await checkoutsOf(() => orm('here').timeout(PATIENCE_MS))).toBe(1)
    expect(await checkoutsOf(() => withLateTimeout)).toBe(1)
    expect(await checkoutsOf(() => orm('here').stream().toArray())).toBe(1)
    expect(orm.client.pool.numUsed()).toBe(0)
  })

  test.for([
    ['instance', 'before'],
    ['instance', 'after'],
    ['prototype', 'before'],
    ['prototype', 'after'],
  ])("a tenant from the %s's acquireConnection, patched %s attach(), sees only its rows", async ([owner, when]) => {
    const orm = create()
    let tenant: string | undefined
    const withTenant = (acquire: Method) =>
      async function (this: unknown) {
        const client = (await acquire.call(this)) as pg.Client
        if (tenant) await client.query(`SET ROLE member; SET app.tenant = ${client.escapeLiteral(tenant)}`)
        return client
      }
    const install = () => patch(owner === 'instance' ? orm.client : knex.Client.prototype, 'acquireConnection', withTenant)

    if (when === 'before') install()
    const { db } = await attached(orm)
    if (when === 'after') install()

    for (tenant of ['a', 'b']) {
      expect(await inSession(db, () => orm('orders'))).toEqual([{ tenant }])
      expect(await orm('orders')).toEqual([{ tenant }])
    }
  })

  test('the very next read after a patch gets a client, until the patch is removed', async () => {
    const { orm, db } = await attached()
    const checkoutsOfRead = () => checkoutsIn(() => inSession(db, () => orm('here')))
    const patchable: [owner: object, methods: string[]][] = [
      [orm.client, ['acquireConnection', 'releaseConnection', 'runner', 'query', '_query']],
      [knex.Client.prototype, ['releaseConnection', 'runner', 'query']],
      [require(`${name}/lib/execution/runner`).prototype, ['run', 'ensureConnection', 'query']],
      [orm.client.pool, ['acquire', 'release']],
      [db.pool as object, ['connect']],
    ]

    for (const [owner, methods] of patchable) {
      for (const method of methods) {
        await expect.poll(checkoutsOfRead).toBe(0)
        const restore = patch(owner, method, original => new Proxy(original, {}))

        expect([await checkoutsOfRead(), await checkoutsOfRead()], method).toEqual([1, 1])
        restore()
      }
    }
  })

  test('the very next read notices a new hook, and logs one that cannot run', async () => {
    const orm = create()
    const lines: string[] = []
    const db = await attach(orm, servers.options({ logger: { warn: line => lines.push(line) } }))
    await expectOnReplica(db, () => orm('here'))

    patch(orm.client, 'validateConnection', original => new Proxy(original, {}))
    orm.client.pool.on('destroySuccess', () => {})
    orm.client.pool.on('createSuccess', (_: number, client: pg.Client) => client.query(servers.sql.setZone))
    const { rows } = await inSession(db, () => orm.raw(servers.sql.noon))

    expect(rows).toMatchObject([{ noon: '20' }])
    expect(lines.filter(line => line.includes('does not run'))).toEqual([
      expect.stringContaining('validateConnection'),
      expect.stringContaining('destroySuccess'),
    ])
  })

  test('a read counts as a used connection, and destroy() waits for it', async () => {
    const { orm, db } = await attached()

    const reading = inSession(db, () => orm('here').then())
    expect(orm.client.pool.numUsed()).toBe(1)
    await orm.destroy()

    expect(await reading).toHaveLength(1)
  })

  test('db.close() waits for writes that have no connection yet', async () => {
    const orm = create()
    const db = await attach(orm, servers.options({ pool: { max: 2 } }))
    const held = [await orm.transaction(), await orm.transaction()]
    const ids = Array.from({ length: 4 }, newId)

    const writing = Promise.allSettled(ids.map(id => inSession(db, () => orm('notes').insert({ id }))))
    await expect.poll(() => orm.client.pool.numPendingAcquires()).toBe(ids.length)
    await Promise.all([db.close(), ...held.map(transaction => transaction.commit())])

    expect((await writing).map(({ status }) => status)).toEqual(ids.map(() => 'fulfilled'))
  })

  test('a write keeps the values that Knex has passed to the driver', async () => {
    const orm = create()
    const db = await attach(orm, servers.options({ pool: { max: 2 } }))
    const held = [await orm.transaction(), await orm.transaction()]
    const bytes = Buffer.from('old')

    const writing = inSession(db, () => orm.raw('INSERT INTO notes VALUES (?) RETURNING ?::bytea AS bytes', [newId(), bytes]))
    await expect.poll(() => orm.client.pool.numPendingAcquires()).toBe(1)
    bytes.write('new')
    for (const transaction of held) await transaction.commit()

    expect(String((await writing).rows[0].bytes)).toBe('old')
  })

  test("without a session, a failed login keeps the driver's message", async () => {
    let { password } = servers.login()
    const { orm } = await attached(create({ password: () => password }))
    password = 'rotated'
    // Takes all open connections, so that the read needs a new one.
    for (const held of await Promise.allSettled(Array.from({ length: 8 }, () => orm.client.acquireConnection()))) {
      if (held.status === 'fulfilled') onTestFinished(() => orm.client.releaseConnection(held.value))
    }

    await expect(orm('here')).rejects.toThrow(/^password authentication failed/)
  })

  test('without a session, statements of one tick do not count on the same idle connection', async () => {
    let { password } = servers.login()
    const { orm } = await attached(create({ password: () => password }))
    await orm('here')
    password = 'rotated'
    const onQueryError = vi.fn()
    orm.on('query-error', onQueryError)

    const reads = await Promise.allSettled(Array.from({ length: 8 }, () => orm('here')))

    const messages = reads.flatMap(read => (read.status === 'rejected' ? [read.reason.message] : []))
    expect([...new Set(messages)]).toEqual([expect.stringMatching(/^password authentication failed/)])
    expect(onQueryError).not.toHaveBeenCalled()
  })

  test('without a session, a full pool is no error of a query', async () => {
    const orm = create()
    await attach(orm, servers.options({ pool: { max: 2 }, connectTimeoutMs: 5_000 }))
    await orm('here')
    for (const held of [await orm.transaction(), await orm.transaction()]) onTestFinished(() => held.commit().then())
    const onQueryError = vi.fn()
    orm.on('query-error', onQueryError)

    await expect(orm('here')).rejects.toThrow('Timeout acquiring a connection')
    expect(onQueryError).not.toHaveBeenCalled()
  })

  test("a single write that finds the pool full fails with Knex's own timeout", async () => {
    const orm = create()
    const db = await attach(orm, servers.options({ pool: { max: 2 }, connectTimeoutMs: 5_000 }))
    for (const held of [await orm.transaction(), await orm.transaction()]) onTestFinished(() => held.commit().then())

    const writing = inSession(db, () => orm('notes').insert({ id: 703 }))

    await expect(writing).rejects.toMatchObject({ name: 'KnexTimeoutError' })
  })

  if (name !== 'knex') return

  test('a setting applies to the next read even if the adapter has missed its sender', async () => {
    const { db } = await attached()

    const [, read] = await inSession(db, () => {
      const client = (db.pool as unknown as DeferringPool)[DEFER_CLIENT]()!
      return Promise.all([client.query("SET app.tenant = 'a'"), client.query(TENANT)]).finally(() => client.release(false))
    })

    expect(read?.rows).toEqual([{ tenant: 'a' }])
  })

  test('the options of withOptions() reach a single read', async () => {
    const { orm, db } = await attached()

    const rows = await inSession(db, () => db.withOptions({ ladder: [primary()] }, () => orm('here')))

    expect(rows).toEqual([{ node: 'primary' }])
  })
})

test('with query_timeout, rows and values die in the young generation', async () => {
  const valueKb = 100
  const given = { connection: servers.login(), options: servers.options({ pool: { query_timeout: PATIENCE_MS } }), valueKb }
  // On a busy machine V8 would begin to mark during the calls, which promotes values that die a moment later.
  const onlyOwnCollections = ['--min-semi-space-size=64', '--max-semi-space-size=64', '--no-incremental-marking']
  const flags = ['--expose-gc', '--no-flush-bytecode', ...onlyOwnCollections]
  const program = join(import.meta.dirname, 'promoted-bytes.mjs')

  const { stdout } = await promisify(execFile)(process.execPath, [...flags, program, JSON.stringify(given)])

  const { control, ...promotedKb } = JSON.parse(stdout)
  expect(control).toBeGreaterThan(valueKb / 2)
  for (const [path, kb] of Object.entries(promotedKb)) expect.soft(kb, path).toBeLessThan(valueKb / 2)
})
