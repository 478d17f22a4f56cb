import {
  ConnectionAcquireTimeoutError,
  ConnectionError,
  DatabaseError,
  DataTypes,
  type Options,
  type QueryOptions,
  QueryTypes,
  Sequelize,
  Transaction,
  UniqueConstraintError,
} from 'sequelize'
import { expect, onTestFinished, test, vi } from 'vitest'
import { query } from '../../src/orm/attach/attachment.ts'
import { type AttachOptions, attach } from '../../src/orm/sequelize/index.ts'
import { describeEachEngine, expectOnReplica, inSession, newId, REPLICA, WHERE } from './servers.ts'

const ON_PRIMARY = [{ node: 'primary' }]
/** It also limits each login, so it must suffice on a busy machine. */
const ACQUIRE_MS = 3_000

const select = (orm: Sequelize, text: string, options?: QueryOptions) => orm.query(text, { ...options, type: QueryTypes.SELECT })
const insert = (orm: Sequelize, options?: QueryOptions) => orm.query(`INSERT INTO notes VALUES (${newId()})`, options)

describeEachEngine('tidemark/sequelize', servers => {
  const { engine, sql } = servers
  const loginOf = (node?: string) => ({ ...servers.login(node), username: servers.login().user })

  function create(config?: Options): Sequelize {
    const orm = new Sequelize({ dialect: engine, ...loginOf(), logging: false, ...config })
    onTestFinished(() => orm.close())
    return orm
  }

  async function attached(config?: Options, options?: AttachOptions) {
    const orm = create(config)
    const db = await attach(orm, servers.options(options))
    await expectOnReplica(db, () => select(orm, WHERE))
    return { orm, db }
  }

  test("dates, counts and errors equal those of Sequelize's own pool", async () => {
    const config = { timezone: '+08:00' }
    const { orm, db } = await attached(config)
    const observe = async (on: Sequelize) => {
      const Event = on.define(`events_${newId()}`, { at: DataTypes.DATE, day: DataTypes.DATEONLY }, { timestamps: false })
      await Event.sync()
      await Event.create({ id: 1, at: new Date('2024-03-01T20:00Z'), day: '2024-03-01' })
      await expect(Event.create({ id: 1 })).rejects.toThrow(UniqueConstraintError)
      return {
        rows: await Event.findAll({ raw: true }),
        stored: await select(on, `SELECT concat(at, '') AS text FROM ${Event.tableName}`),
        unchanged: await Event.update({ day: '2024-03-01' }, { where: { id: 1 } }),
        version: Reflect.get(on, 'options').databaseVersion,
      }
    }

    expect(await inSession(db, () => observe(orm))).toEqual(await observe(create(config)))
    await expectOnReplica(db, () => select(orm, sql.noon), { noon: '20' })
  })

  test('useMaster reads from the primary, for that query only', async () => {
    const { orm, db } = await attached()
    const bound = { useMaster: true, bind: ['nowhere'] }

    expect(await inSession(db, () => select(orm, WHERE, { useMaster: true }))).toEqual(ON_PRIMARY)
    expect(await inSession(db, () => select(orm, `${WHERE} WHERE node <> $1`, bound))).toEqual(ON_PRIMARY)
    await expectOnReplica(db, () => orm.query(WHERE).then(([rows]) => rows))
  })

  test.for([false, true])('a pool from before attach() works, and replication (%s) gets a warning', async isReplicated => {
    const orm = create(isReplicated ? { replication: { write: loginOf(), read: [loginOf(REPLICA)] } } : {})
    const pool = Reflect.get(orm.connectionManager, 'pool')
    const lines: string[] = []
    const db = await attach(orm, servers.options({ logger: { warn: line => lines.push(line) } }))

    const connection = await pool.acquire()
    expect(await query(connection, WHERE).finally(() => pool.release(connection))).toEqual(ON_PRIMARY)
    await expectOnReplica(db, () => select(orm, WHERE))
    expect(await select(orm, WHERE)).toEqual(ON_PRIMARY)
    expect(lines.filter(line => line.includes('Sequelize'))).toHaveLength(Number(isReplicated))
  })

  test('replication supplies the servers, and keeps raw queries on the primary', async () => {
    const orm = create({ database: 'missing', replication: { write: loginOf(), read: [loginOf(REPLICA)] } })
    const earlier = await orm.transaction({ readOnly: true })
    const db = await attach(orm, servers.options({ replicas: undefined }))
    await earlier.commit()

    await expectOnReplica(db, () => select(orm, WHERE))
    expect(await inSession(db, () => orm.query(WHERE).then(([rows]) => rows))).toEqual(ON_PRIMARY)
    expect(await inSession(db, () => insert(orm).then(() => select(orm, WHERE)))).toEqual(ON_PRIMARY)
  })

  test('only a readOnly transaction uses the replica', async () => {
    const { orm, db } = await attached()
    const { REPEATABLE_READ, SERIALIZABLE } = Transaction.ISOLATION_LEVELS
    const where = (options: object) => () => orm.transaction(options, transaction => select(orm, WHERE, { transaction }))

    await expectOnReplica(db, where({ readOnly: true }))
    await expectOnReplica(db, where({ readOnly: true, isolationLevel: REPEATABLE_READ }))
    expect(await inSession(db, where({ readOnly: true, isolationLevel: SERIALIZABLE }))).toEqual(ON_PRIMARY)
    expect(await inSession(db, where({}))).toEqual(ON_PRIMARY)

    const write = () => orm.transaction({ readOnly: true }, transaction => insert(orm, { transaction }))
    await expect(inSession(db, write)).rejects.toThrow(DatabaseError)
  })

  test('a dry run lets a readOnly transaction write, and logs it', async () => {
    const warn = vi.fn()
    const orm = create()
    const db = await attach(orm, servers.options({ useReplicas: false, logger: { warn } }))
    const line = expect.stringContaining('readOnly: true writes')

    await inSession(db, () => orm.transaction({ readOnly: true }, transaction => select(orm, WHERE, { transaction })))
    expect(warn).not.toHaveBeenCalledWith(line)

    await inSession(db, () => orm.transaction({ readOnly: true }, transaction => insert(orm, { transaction })))
    expect(warn).toHaveBeenCalledWith(line)
  })

  test('the connect hooks run for each server, and afterConnect also after a reset', async () => {
    const ports = new Set<unknown>()
    const hooks: Options['hooks'] = {
      async beforeConnect(config) {
        ports.add(config.port)
        config.password = servers.login().password
      },
      async afterConnect(connection) {
        await query(connection as never, 'SELECT 1')
        await query(connection as never, sql.setZone)
      },
    }
    const { host, port } = servers.login(REPLICA)
    const { orm, db } = await attached(
      { password: 'expired', hooks, pool: { max: 1 } },
      { replicas: [{ config: { host, port } }] },
    )

    expect(ports).toEqual(new Set([servers.login().port, port]))
    await expectOnReplica(db, () => select(orm, sql.noon), { noon: '20' })
    await orm.query(sql.leaveState)
    expect(await select(orm, sql.noon)).toEqual([{ node: 'primary', noon: '20' }])
  })

  test('a full pool fails each kind of caller with ConnectionAcquireTimeoutError, and recovers', async () => {
    const { orm, db } = await attached({ pool: { max: 2, acquire: ACQUIRE_MS } })
    const author = db.session()
    await author.run(() => insert(orm))
    const open = [await orm.transaction(), await orm.transaction()]
    const complaints = vi.spyOn(console, 'warn')
    onTestFinished(() => complaints.mockRestore())

    const callers: (() => Promise<unknown>)[] = [
      () => db.background.run(() => select(orm, WHERE)),
      () => select(orm, WHERE),
      () => insert(orm),
      () => orm.transaction({ isolationLevel: Transaction.ISOLATION_LEVELS.READ_COMMITTED }),
    ]
    const errors = await Promise.all(callers.map(call => author.run(call).catch(error => error)))
    await Promise.all(open.map(transaction => transaction.rollback()))

    for (const error of errors) expect(error).toBeInstanceOf(ConnectionAcquireTimeoutError)
    expect(complaints).not.toHaveBeenCalled()
    expect(await select(orm, WHERE)).toEqual(ON_PRIMARY)
  })

  test('a connection that breaks frees its slot without a release', async () => {
    const { orm, db } = await attached({ pool: { max: 1 } })
    const transaction = await inSession(db, () => orm.transaction())
    const { processID, threadId } = Reflect.get(transaction, 'connection')

    await servers.cluster.query('primary', engine === 'mysql' ? `KILL ${threadId}` : `SELECT pg_terminate_backend(${processID})`)

    await expect.poll(() => Reflect.get(orm.connectionManager, 'pool').using).toBe(0)
    await expect(insert(orm, { transaction })).rejects.toThrow(DatabaseError)
    expect(await select(orm, WHERE)).toEqual(ON_PRIMARY)
  })

  test('close() lets a transaction end, and closes the database', async () => {
    const { orm, db } = await attached()
    const close = vi.spyOn(db, 'close')
    const transaction = await orm.transaction()

    const closed = orm.close()
    expect(await select(orm, WHERE, { transaction })).toEqual(ON_PRIMARY)
    expect(close).not.toHaveBeenCalled()
    await transaction.commit()
    await closed

    expect(close).toHaveBeenCalled()
  })

  test('a refusal leaves Sequelize working', async () => {
    let logins = 0
    const alternate = (config: object) => void Object.assign(config, loginOf(++logins === 2 ? REPLICA : 'primary'))
    const refused: Record<string, Options> = {
      'pool.validate': { pool: { validate: () => true } },
      'the hook beforeDisconnect': { hooks: { beforeDisconnect() {} } },
      'the hook beforeConnect, which has changed "port"': { hooks: { beforeConnect: alternate } },
      ...(engine === 'mysql' && { 'pool.maxUses': { pool: { maxUses: 5 } } }),
    }

    for (const [setting, config] of Object.entries(refused)) {
      const orm = create(config)
      await expect(attach(orm, servers.options())).rejects.toThrow(`cannot carry over ${setting}`)
      expect(await select(orm, WHERE)).toEqual(ON_PRIMARY)
    }
  })

  test('a wrong argument, another version, a closed instance and a second call are refused', async () => {
    await expect(attach(Sequelize as never, {})).rejects.toThrow('needs the result of new Sequelize')

    const Older = Object.defineProperty(class extends Sequelize {}, 'version', { value: '5.22.5' })
    await expect(attach(new Older(servers.cluster.url('primary')), {})).rejects.toThrow('needs Sequelize 6, not 5.22.5')

    const closed = create()
    await closed.close()
    await expect(attach(closed, servers.options())).rejects.toThrow('the ORM was closed')

    const { orm } = await attached()
    await expect(attach(orm, servers.options())).rejects.toThrow('already called')
  })

  test('the TLS settings bind the primary and the replica', async () => {
    const orm = create({ dialectOptions: { ssl: { rejectUnauthorized: true } } })

    // Neither server has a trusted certificate, and one usable server would let the start succeed.
    await expect(attach(orm, servers.options())).rejects.toThrow(/SSL|secure|certificate/)
  })

  if (engine === 'postgres') {
    test('a timeout may be a string, or too long for a timer', async () => {
      const { db } = await attached({ pool: { acquire: '45000' as never, idle: Number.POSITIVE_INFINITY } })

      expect(db.pool).toHaveProperty('options.connectionTimeoutMillis', 45_000)
      expect(db.pool).toHaveProperty('options.idleTimeoutMillis', 2 ** 31 - 1)
    })

    test('a new type is parsed once the ids can be reloaded, however often that has failed', async () => {
      const lines: string[] = []
      const run = (text: string) => servers.cluster.query('primary', text)
      await run("CREATE ROLE typed LOGIN PASSWORD 'typed'")
      const orm = create({ username: 'typed', password: 'typed' })
      await attach(orm, servers.options({ replicas: [], logger: { warn: line => lines.push(line) } }))
      const moods = () => select(orm, "SELECT '{calm}'::mood[] AS moods")
      const grant = async () => void (await run('GRANT SELECT ON pg_range TO PUBLIC'))
      onTestFinished(grant)

      await run("CREATE TYPE mood AS ENUM ('calm'); REVOKE SELECT ON pg_range FROM PUBLIC")
      await expect.poll(() => moods().then(() => lines.join())).toContain('could not reload its type ids')
      await grant()

      await expect.poll(moods).toEqual([{ moods: ['calm'] }])
    })

    test('useMaster moves a deferred transaction to the primary', async () => {
      const { orm, db } = await attached({}, { deferBegin: true })
      const where = (useMaster: boolean) => () => orm.transaction(transaction => select(orm, WHERE, { transaction, useMaster }))

      await expectOnReplica(db, where(false))
      expect(await inSession(db, where(true))).toEqual(ON_PRIMARY)

      // Another library may wait before it lets a query run.
      const prototype = Object.getPrototypeOf(Reflect.get(orm, 'dialect').Query.prototype)
      const { run } = prototype
      const patch = vi.spyOn(prototype, 'run').mockImplementation(function (this: object, ...args) {
        return Promise.resolve().then(() => run.apply(this, args))
      })
      onTestFinished(() => patch.mockRestore())
      expect(await inSession(db, where(true))).toEqual(ON_PRIMARY)
    })
  }

  // The primary stays down, so this test comes last.
  test('without the primary, it starts, and fails writes with ConnectionError', async () => {
    await servers.cluster.stop('primary')
    const orm = create()
    const db = await attach(orm, servers.options())

    await expect(inSession(db, () => insert(orm))).rejects.toThrow(ConnectionError)
    await expect(orm.authenticate()).rejects.toThrow(ConnectionError)
  })
})
