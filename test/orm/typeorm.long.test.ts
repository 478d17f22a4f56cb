/** `lifecycle.long.test.ts` has what TypeORM shares with the other adapters, and `test/stacks` runs TypeORM 0.3 and NestJS. */
import { promisify } from 'node:util'
import pg from 'pg'
import { DataSource, type DataSourceOptions, EntitySchema, type QueryRunner } from 'typeorm'
import { expect, onTestFinished, test, vi } from 'vitest'
import { query } from '../../src/orm/attach/attachment.ts'
import { type AttachOptions, attach } from '../../src/orm/typeorm/index.ts'
import { describeEachEngine, expectOnReplica, inSession, newId, REPLICA, WHERE } from './servers.ts'

const ON_PRIMARY = [{ node: 'primary' }]
const Here = new EntitySchema<{ node: string }>({ name: 'here', columns: { node: { type: 'varchar', primary: true } } })
const Note = new EntitySchema<{ id: number }>({ name: 'notes', columns: { id: { type: 'int', primary: true } } })

async function onRunner<T>(runner: QueryRunner, work: (runner: QueryRunner) => Promise<T>): Promise<T> {
  return work(runner).finally(() => runner.release())
}

describeEachEngine('tidemark/typeorm', servers => {
  const { engine, sql } = servers
  const isPostgres = engine === 'postgres'

  function create(config: object = {}): DataSource {
    const url = servers.cluster.url('primary')
    const source = new DataSource({ type: engine, url, entities: [Here, Note], ...config } as DataSourceOptions)
    onTestFinished(async () => void (source.isInitialized && (await source.destroy())))
    return source
  }

  async function attached(config?: object, options?: AttachOptions) {
    const source = create(config)
    const db = await attach(source, servers.options(options))
    await source.initialize()
    await expectOnReplica(db, () => source.manager.find(Here))
    return { source, db }
  }

  const replication = (more = {}) => ({
    url: undefined,
    replication: { master: { url: servers.cluster.url('primary') }, slaves: [{ url: servers.cluster.url(REPLICA) }], ...more },
  })

  test('only the author sees a write that the replica lacks', async () => {
    const { source, db } = await attached()
    const author = db.session()
    const id = newId()

    await author.run(() => source.transaction(manager => manager.insert(Note, { id })))

    expect(await author.run(() => source.manager.findBy(Note, { id }))).toEqual([{ id }])
    await expect.poll(() => inSession(db, () => source.manager.findBy(Note, { id }))).toEqual([])
  })

  test('raw queries, streams and read-only transactions use the replica', async () => {
    const { source, db } = await attached()
    const stream = () => source.createQueryBuilder(Here, 'here').select('here.node', 'node').stream()
    const readOnly = async (runner: QueryRunner) => {
      await runner.startTransaction()
      await runner.query('SET TRANSACTION READ ONLY')
      return runner.manager.find(Here).finally(() => runner.commitTransaction())
    }

    await expectOnReplica(db, () => source.query(WHERE))
    await expectOnReplica(db, async () => (await stream()).toArray())
    if (isPostgres) await expectOnReplica(db, () => onRunner(source.createQueryRunner(), readOnly))
  })

  test('a stream that is cancelled before it begins frees its connection', async () => {
    const { source, db } = await attached({ poolSize: 1 })
    const cancel = () => onRunner(source.createQueryRunner('slave'), async runner => void (await runner.stream(WHERE)).destroy())

    await cancel()
    await inSession(db, cancel)

    expect(await source.query(WHERE)).toEqual(ON_PRIMARY)
    await expectOnReplica(db, () => source.query(WHERE))
  })

  test("the mode 'master' reads from the primary, and so does save()", async () => {
    const { source, db } = await attached({ poolSize: 1 })
    await expectOnReplica(db, () => source.query(WHERE))

    for (const mode of ['master', undefined] as const) {
      const read = (work: (runner: QueryRunner) => Promise<unknown>) =>
        inSession(db, () => onRunner(source.createQueryRunner(mode), work))
      expect(await read(runner => runner.query(WHERE))).toEqual(ON_PRIMARY)
      expect(await read(runner => runner.manager.find(Here))).toEqual(ON_PRIMARY)
      expect(await read(async runner => (await runner.stream(WHERE)).toArray())).toEqual(ON_PRIMARY)
    }

    // After a read on the replica, `save()` would insert the row again.
    const id = newId()
    for (const _ of [1, 2, 3]) await inSession(db, () => source.manager.save(Note, { id }))
    await expectOnReplica(db, () => source.query(WHERE))
  })

  test('replication supplies the servers, and keeps raw queries on the primary', async () => {
    const { source, db } = await attached(replication(), { replicas: undefined })

    expect(await inSession(db, () => source.query(WHERE))).toEqual(ON_PRIMARY)
    await expectOnReplica(db, () => onRunner(source.createQueryRunner('slave'), runner => runner.query(WHERE)))

    const warn = vi.fn()
    await attach(create(replication({ defaultMode: 'master' })), servers.options({ logger: { warn } }))
    expect(warn).toHaveBeenCalledWith(expect.stringContaining("defaultMode: 'master'"))
  })

  test('the time zone, extra and the pool size apply to each server', async () => {
    const config = isPostgres ? { extra: { options: '-c timezone=PRC' } } : { timezone: '+08:00' }
    const { source, db } = await attached({ ...config, poolSize: 3 })

    const noon = new Date('1970-01-01T12:00Z')
    const read = () =>
      isPostgres ? source.query(sql.noon) : source.query("SELECT node, date_format(?, '%H') AS noon FROM here", [noon])
    await expectOnReplica(db, read, { noon: '20' })
    expect(db.pool).toHaveProperty(isPostgres ? 'options.max' : 'config.connectionLimit', 3)
  })

  test('migrations run at startup, and a failed one leaves the data source attached', async () => {
    const table = `migrated_${newId()}`
    const up = vi.fn((runner: QueryRunner) => runner.query(`CREATE TABLE ${table} (id int)`))
    up.mockRejectedValueOnce(new Error('not today'))
    class Migration1700000000000 {
      readonly up = up
      async down() {}
    }
    const config = { migrations: [Migration1700000000000], migrationsRun: true, migrationsTableName: `${table}_log` }
    const source = create({ ...config, logger: { logQuery() {}, logMigration() {}, logSchemaBuild() {}, log() {} } })
    const db = await attach(source, servers.options())

    await expect(source.initialize()).rejects.toThrow('not today')
    await source.initialize()
    await source.destroy()
    await inSession(db, () => source.initialize())

    expect(up).toHaveBeenCalledTimes(2)
    await expectOnReplica(db, () => source.manager.find(Here))
  })

  test.for(['alone', 'replicated'])("an earlier transaction ends on TypeORM's own pool, which then closes (%s)", async kind => {
    const source = await create(kind === 'alone' ? {} : replication()).initialize()
    const runner = source.createQueryRunner()
    await runner.startTransaction()
    const [{ id }] = await runner.query(`SELECT ${isPostgres ? 'pg_backend_pid' : 'connection_id'}() AS id`)

    const db = await attach(source, servers.options())
    await expectOnReplica(db, () => source.manager.find(Here))
    expect(await runner.query(WHERE)).toEqual(ON_PRIMARY)
    await onRunner(runner, () => runner.commitTransaction())

    const open = isPostgres ? 'pg_stat_activity WHERE pid' : 'information_schema.processlist WHERE id'
    await expect.poll(() => servers.cluster.query('primary', `SELECT 1 FROM ${open} = ${id}`)).toEqual([])
  })

  test('a fork that creates a driver in each initialize() stays attached', async () => {
    const source = create()
    const { initialize } = source
    const Driver = source.driver.constructor as new (source: DataSource) => DataSource['driver']
    Reflect.deleteProperty(source, 'driver')
    source.initialize = () => initialize.call(Object.assign(source, { driver: new Driver(source) }))

    await expect(attach(source, servers.options())).rejects.toThrow('Call attach() after initialize()')
    const db = await attach(await source.initialize(), servers.options())
    const pool = db.pool as pg.Pool
    const listeners = () => pool.eventNames().map(event => [event, pool.listenerCount(event)])
    const before = listeners()

    await source.destroy()
    const { url } = source.options as { url: string }
    await expect(source.setOptions({ url: `${url}_missing` }).initialize()).rejects.toThrow()
    await source.setOptions({ url }).initialize()

    await expectOnReplica(db, () => source.manager.find(Here))
    expect(listeners()).toEqual(before)
  })

  test('a refusal leaves TypeORM working', async () => {
    const source = create()
    await expect(attach(DataSource as never, {})).rejects.toThrow('needs the result of new DataSource')
    await expect(attach(source, { replica: [] } as never)).rejects.toThrow('did you mean replicas?')
    await source.initialize()
    await expect(attach(source, { primary: `${engine}://nobody@127.0.0.1:${servers.login().port}/missing` })).rejects.toThrow()
    expect(await source.query(WHERE)).toEqual(ON_PRIMARY)

    const cockroach = create({ type: 'cockroachdb', timeTravelQueries: false })
    await expect(attach(cockroach, {})).rejects.toThrow("'mariadb', not 'cockroachdb'")
    const driver = isPostgres ? { ...pg, Pool: function Pool() {} } : { createPool() {} }
    await expect(attach(create({ driver }), {})).rejects.toThrow('cannot carry over a driver')
  })

  test('the TLS settings bind the primary and the replica', async () => {
    const source = create({ ssl: { rejectUnauthorized: true } })
    const db = await attach(source, servers.options())
    onTestFinished(() => db.close())

    await expect(source.initialize()).rejects.toThrow(/SSL|secure|certificate/)
    expect(db.status().filter(({ usable }) => usable)).toEqual([])
  })

  test.for(['copy', 'view'])("a tenant's %s of the data source keeps its own methods and driver", async kind => {
    const { source, db } = await attached()
    class TenantSource extends DataSource {
      override createQueryRunner(mode?: 'master' | 'slave') {
        return Object.assign(super.createQueryRunner(mode), { data: { tenant: 'acme' } })
      }
    }
    const tenant: DataSource = kind === 'copy' ? Object.assign(new TenantSource(source.options), source) : Object.create(source)
    const { driver } = source
    tenant.driver = Object.create(driver)

    const runner = tenant.createQueryRunner()

    expect(runner.data).toEqual(kind === 'copy' ? { tenant: 'acme' } : {})
    expect([Reflect.get(runner, 'driver') === tenant.driver, source.driver === driver]).toEqual([true, true])
    expect(await inSession(db, () => onRunner(runner, () => runner.query(WHERE)))).toEqual(ON_PRIMARY)
    await expectOnReplica(db, () => tenant.query(WHERE))
  })

  test('a test library that puts one runner on the prototype rolls everything back', async () => {
    const { source } = await attached()
    const runner = source.createQueryRunner()
    const { connect } = runner
    const id = newId()
    onTestFinished(() => void vi.restoreAllMocks())
    vi.spyOn(runner, 'release').mockResolvedValue()
    vi.spyOn(DataSource.prototype, 'createQueryRunner').mockReturnValue(runner)

    await runner.startTransaction()
    await source.manager.save(Note, { id })
    vi.restoreAllMocks()
    await onRunner(runner, () => runner.rollbackTransaction())

    expect(await source.manager.findBy(Note, { id })).toEqual([])
    expect(runner.connect, 'patches do not stack up').toBe(connect)
  })

  test.for(['before', 'after'])('methods that a library replaces %s attach() keep their routing', async order => {
    const source = await create().initialize()
    const { query, createQueryRunner } = DataSource.prototype
    const patches = { query: vi.fn(query), createQueryRunner: vi.fn(createQueryRunner) }

    if (order === 'before') Object.assign(source, patches)
    const db = await attach(source, servers.options())
    await expectOnReplica(db, () => source.query(WHERE))
    if (order === 'after') Object.assign(source, patches)

    const read = () => onRunner(source.createQueryRunner(), runner => runner.query(WHERE))
    for (const _ of [1, 2]) expect(await inSession(db, read)).toEqual(ON_PRIMARY)
    await expectOnReplica(db, () => source.query(WHERE))
    for (const patch of Object.values(patches)) expect(patch).toHaveBeenCalled()
  })

  test.for(['alone', 'replicated'])('a pool from before attach() keeps its listeners and works (%s)', async kind => {
    const source = await create({ poolSize: 1, ...(kind === 'replicated' && replication()) }).initialize()
    const field = (name: string) => Reflect.get(source.driver, name)
    const pool = field('master') ?? field('pool') ?? field('poolCluster')._nodes.MASTER.pool
    pool.on(isPostgres ? 'connect' : 'connection', (connection: pg.Client) => connection.query(sql.setZone))

    const db = await attach(source, servers.options())
    const onAcquire = vi.fn()
    pool.once('acquire', onAcquire)

    expect(await source.query(sql.noon)).toEqual([{ node: 'primary', noon: '20' }])
    const connection = await promisify(pool.connect ?? pool.getConnection).call(pool)
    if (field('pool')) pool.releaseConnection(connection)
    else connection.release()
    await expectOnReplica(db, () => query(pool, sql.noon), { noon: '20' })
    expect(onAcquire).toHaveBeenCalledOnce()
    if (isPostgres) expect([pool.ended, field('master').listenerCount('error')]).toEqual([false, 1])

    await source.destroy()
    await expect(query(pool, WHERE)).rejects.toThrow(/closed|after calling end/)
  })

  test('release() lets a started query finish on its server, without waiting for it', async () => {
    const { source, db } = await attached({ poolSize: 1 })
    const releaseEarly = (mode: 'master' | 'slave', text: string) => async () => {
      const runner = source.createQueryRunner(mode)
      await runner.connect()
      const rows = runner.query(text)

      expect(await Promise.race([rows, runner.release()])).toBeUndefined()
      await expect(runner.query(text)).rejects.toThrow('already released')
      return rows
    }

    await expectOnReplica(db, releaseEarly('slave', WHERE))
    await expect(inSession(db, releaseEarly('master', 'SELECT missing'))).rejects.toThrow('missing')
    expect(await inSession(db, releaseEarly('master', WHERE))).toEqual(ON_PRIMARY)
    await expectOnReplica(db, () => source.query(WHERE))
  })

  test('with replication, a report uses the replica in a session, but not in a job or a dry run', async () => {
    const report = (source: DataSource) => onRunner(source.createQueryRunner('slave'), runner => runner.query(WHERE))
    const [dry, other] = [create(replication()), await create(replication()).initialize()]
    const dryDb = await attach(await dry.initialize(), servers.options({ replicas: undefined, useReplicas: false }))

    expect(await inSession(dryDb, () => report(dry))).toEqual(ON_PRIMARY)
    expect(await report(other)).toEqual([{ node: 'replica' }])

    const db = await attach(other, servers.options({ replicas: undefined, ...(isPostgres && { waitForCatalog: false }) }))
    await expectOnReplica(db, () => report(other))
    expect(await report(other)).toEqual(ON_PRIMARY)
  })

  test('the query cache is never filled from a lagging replica', async () => {
    const { source, db } = await attached({ cache: true }, { guarantee: 'read-your-writes' })
    await source.queryResultCache!.synchronize()
    await expectOnReplica(db, () => source.manager.find(Here))
    const cached = (id: string) => source.manager.find(Here, { cache: { id, milliseconds: 600_000 } })

    expect(await inSession(db, () => cached('in a session'))).toEqual(ON_PRIMARY)
    expect(await db.withOptions({ guarantee: 'eventual' }, () => cached('opted out'))).toEqual(ON_PRIMARY)
    await expectOnReplica(db, () => source.manager.find(Here))
  })

  if (!isPostgres) return

  test('a transaction on a replica stores nothing in the query cache', async () => {
    const entries: unknown[] = []
    const provider = () => ({
      async connect() {},
      async disconnect() {},
      async getFromCache() {},
      storeInCache: async (entry: unknown) => void entries.push(entry),
    })
    const { source, db } = await attached({ cache: { provider } }, { guarantee: 'read-your-writes' })
    await expectOnReplica(db, () => source.manager.find(Here))
    const inTransaction = (mode: string) =>
      source.transaction(manager => manager.query(`SET TRANSACTION ${mode}`).then(() => manager.find(Here, { cache: true })))

    expect(await inSession(db, () => inTransaction('READ ONLY'))).toEqual([{ node: 'replica' }])
    expect(entries).toEqual([])
    expect(await inSession(db, () => inTransaction('READ WRITE'))).toEqual(ON_PRIMARY)
    expect(entries).toHaveLength(1)
  })

  test('attach() warns once of replication, and is quiet without it', async () => {
    async function warningsOf(source: DataSource, options?: AttachOptions): Promise<string[]> {
      const lines: string[] = []
      await attach(source, servers.options({ ...options, logger: { warn: line => lines.push(line) } }))
      if (source.isInitialized) await source.destroy().then(() => source.initialize())
      return lines.filter(line => line.includes('TypeORM'))
    }
    const one = (words: RegExp) => [expect.stringMatching(words)]

    expect(await warningsOf(await create().initialize())).toEqual([])
    expect(await warningsOf(await create(replication()).initialize())).toEqual(one(/replication.*keepRouting: true/))
    expect(await warningsOf(create(replication()), { useReplicas: false })).toEqual(one(/dry run/))
    expect(await warningsOf(create(replication()), { keepRouting: true })).toEqual([])
  })

  test("poolErrorHandler gets the primary's errors, and not the replica's", async () => {
    const poolErrorHandler = vi.fn()
    const { source } = await attached(
      { poolErrorHandler, applicationName: 'doomed' },
      { replicas: [servers.cluster.url(REPLICA)] },
    )
    const removed = vi.fn()
    Reflect.get(source.driver, 'master').on('remove', removed)
    const terminate = (node: string) =>
      servers.cluster.query(node, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'doomed'")

    await terminate(REPLICA)
    await expect.poll(() => removed).toHaveBeenCalled()
    expect(poolErrorHandler).not.toHaveBeenCalled()

    await source.query(WHERE)
    await terminate('primary')
    await expect.poll(() => poolErrorHandler).toHaveBeenCalled()
  })

  test('logNotifications logs each notice once', async () => {
    const log = vi.fn()
    const { source } = await attached({ logNotifications: true, poolSize: 1, logger: { logQuery() {}, log } })

    for (const _ of [1, 2]) await source.query("DO $$ BEGIN RAISE NOTICE 'low tide'; END $$")

    expect(log.mock.calls.filter(([, message]) => message === 'low tide')).toHaveLength(2)
  })
})
