import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import type { Knex } from 'knex'
import pg from 'pg'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { type AttachOptions, attach } from '../../src/orm/knex/index.ts'
import { createWorkspace } from '../../src/testing/workspace.ts'
import { partsOf } from '../support/inside.ts'
import { tcpProxy } from '../support/tcp-proxy.ts'
import { describeEachEngine, expectOnReplica, inSession, newId, REPLICA, WHERE } from './servers.ts'

const require = createRequire(import.meta.url)
const ON_PRIMARY = [{ node: 'primary' }]
/** It also limits each login, so it must suffice on a busy machine. */
const ACQUIRE_MS = 3_000
const SET_TENANT = { postgres: 'SET search_path = ann, public', mysql: "SET @tenant = 'ann'" }

type Done = (error?: unknown) => void
type Connection = { query(text: string, done: Done): void }

/** Asks for more connections at once than the pool has opened so far. */
async function errorOfNewLogin(orm: Knex): Promise<Error> {
  const opened = await Promise.allSettled(Array.from({ length: 8 }, () => orm.transaction()))
  for (const each of opened) if (each.status === 'fulfilled') await each.value.rollback()
  return opened.find(each => each.status === 'rejected')?.reason
}

describeEachEngine('tidemark/knex', servers => {
  const { engine, sql } = servers
  const isPostgres = engine === 'postgres'
  const rowsOf = (raw: Knex.Raw) => raw.then(result => (isPostgres ? result.rows : result[0]))

  describe.each([
    ['2.4', require('knex2')],
    ['3.3', require('knex')],
  ])('Knex %s', (version, knex) => {
    function create(config: object = {}): Knex {
      const orm: Knex = knex({ client: isPostgres ? 'pg' : 'mysql2', connection: servers.login(), log: { warn() {} }, ...config })
      onTestFinished(() => orm.destroy())
      return orm
    }

    async function attached(config?: object, options?: AttachOptions) {
      const orm = create(config)
      const db = await attach(orm, servers.options(options))
      await expectOnReplica(db, () => orm('here'))
      return { orm, db }
    }

    /** Opens transactions that hold the primary's connections until the returned function is called. */
    async function occupy(orm: Knex, count: number) {
      const open = await Promise.all(Array.from({ length: count }, () => orm.transaction()))
      const free = async () => void (await Promise.all(open.splice(0).map(transaction => transaction.rollback())))
      onTestFinished(free)
      return free
    }

    test('only the author sees a write that the replica lacks', async () => {
      const { orm, db } = await attached()
      const author = db.session()
      const id = newId()

      await author.run(() => orm.transaction(transaction => transaction('notes').insert({ id })))

      expect(await author.run(() => orm('notes').where({ id }))).toEqual([{ id }])
      await expect.poll(() => inSession(db, () => orm('notes').where({ id }))).toEqual([])
    })

    if (isPostgres) {
      test('a copy of db.pool.options finds its password in .pgpass', async () => {
        const { password, ...connection } = servers.login()
        const workspace = await createWorkspace()
        const file = join(workspace.directory, 'pgpass')
        writeFileSync(file, `*:*:*:*:${password}\n`, { mode: 0o600 })
        vi.stubEnv('PGPASSFILE', file)
        onTestFinished(async () => {
          vi.unstubAllEnvs()
          await workspace.remove()
        })

        const { db } = await attached({ connection })
        const { options } = db.pool as pg.Pool
        const ownClient = new pg.Client({ ...options, password: options.password })
        onTestFinished(() => ownClient.end())
        await ownClient.connect()

        expect((await ownClient.query(WHERE)).rows).toEqual(ON_PRIMARY)
      })
    }

    test('a slow afterCreate sets up each server, also after a reset', async () => {
      const afterCreate = (connection: Connection, done: Done) => setTimeout(() => connection.query(sql.setZone, done), 100)
      const { orm, db } = await attached({ pool: { min: 0, max: 1, afterCreate } })

      await expectOnReplica(db, () => rowsOf(orm.raw(sql.noon)), { noon: '20' })
      await orm.raw(sql.leaveState)
      expect(await rowsOf(orm.raw(sql.noon))).toEqual([{ node: 'primary', noon: '20' }])
    })

    test("the options in the primary's URL apply to the replica", async () => {
      const url = servers.cluster.url('primary')
      const connection = isPostgres
        ? { connectionString: `${url}?options=-c%20timezone%3DPRC` }
        : { uri: `${url}?timezone=%2B08:00` }
      const { orm, db } = await attached({ connection })

      const noon = new Date('1970-01-01T12:00Z')
      const read = isPostgres ? orm.raw(sql.noon) : orm.raw("SELECT node, date_format(?, '%H') AS noon FROM here", [noon])
      await expectOnReplica(db, () => rowsOf(read), { noon: '20' })
    })

    test.for([1, 2])('a full pool of %i fails each kind of caller with KnexTimeoutError, and recovers', async max => {
      const { orm, db } = await attached({ pool: { min: 0, max }, acquireConnectionTimeout: ACQUIRE_MS })
      const author = db.session()
      await author.run(() => orm('notes').insert({ id: newId() }))
      const free = await occupy(orm, max)
      const body = vi.fn(async () => {})
      const id = newId()

      const callers: Record<string, () => PromiseLike<unknown>> = {
        'no session': () => db.background.run(() => orm('here')),
        read: () => orm('here'),
        write: () => orm('notes').insert({ id }),
        transaction: () => orm.transaction(body, { isolationLevel: 'read committed' }),
        'transaction without a body': () => orm.transaction(),
        stream: () => once(orm('here').stream(), 'data'),
      }
      const expectTimeout = async ([name, call]: [string, () => PromiseLike<unknown>]) => {
        const error = await author.run(call).then(undefined, reason => reason)
        expect(error, name).toBeInstanceOf(knex.KnexTimeoutError)
        expect(error.message, name).toMatch(/^Knex: Timeout acquiring a connection/)
      }
      await Promise.all(Object.entries(callers).map(expectTimeout))
      expect(body).not.toHaveBeenCalled()

      await free()
      expect(await orm('notes').where({ id })).toEqual([])
    })

    test("a listener's statement that gets no connection fails the query, which no replica serves without it", async () => {
      const { orm, db } = await attached({ pool: { min: 0, max: 2 }, acquireConnectionTimeout: ACQUIRE_MS })
      const free = await occupy(orm, 2)
      const onFail = vi.fn()
      orm.client.pool.on('acquireFail', onFail)
      orm.client.pool.on('acquireSuccess', (_: number, client: pg.Client) => void client.query(SET_TENANT[engine]))

      await expect(inSession(db, () => orm('here'))).rejects.toThrow(knex.KnexTimeoutError)

      expect(onFail).toHaveBeenCalledOnce()
      await free()
      expect(orm.client.pool.numUsed()).toBe(0)
    })

    test('listeners of createSuccess may throw or wait for Knex, and a reset counts as no new connection', async () => {
      const orm = create({ pool: { min: 1, max: 1 } })
      await orm('here')
      const warn = vi.fn()
      let created = 0
      orm.client.pool.on('createSuccess', () => created++)
      orm.client.pool.on('createSuccess', () => JSON.parse('a bug'))
      orm.client.pool.on('createSuccess', async () => void (await orm.raw(sql.leaveState)))
      const db = await attach(orm, servers.options({ logger: { warn } }))
      await expectOnReplica(db, () => orm('here'))
      const before = created

      await orm.raw(sql.leaveState)
      await orm('here')

      expect(before).toBeGreaterThan(1)
      expect(created).toBe(before)
      expect(warn).not.toHaveBeenCalledWith(expect.stringContaining('attach()'))
    })

    test('a reset repeats a listener of createSuccess only once it has used its connection, however late', async () => {
      const orm = create({ pool: { min: 1, max: 1 } })
      await orm('here')
      const audited: number[] = []
      let allowSetUp = () => {}
      const allowed = new Promise<void>(resolve => (allowSetUp = resolve))
      const setZone = isPostgres ? 'SET TIME ZONE 8' : "SET time_zone = '+08:00'"
      orm.client.pool.on('createSuccess', (_: number, client: Connection) => {
        void allowed.then(() => void client.query(setZone, () => {}))
      })
      orm.client.pool.on('createSuccess', async (_: number, client: { processID?: number; threadId: number }) => {
        audited.push(client.processID ?? client.threadId)
        await orm.raw(sql.leaveState)
      })
      await attach(orm, servers.options({ replicas: [] }))
      const noonAfterReset = () => orm.raw(sql.leaveState).then(() => rowsOf(orm.raw(sql.noon)))

      expect(await noonAfterReset()).not.toMatchObject([{ noon: '20' }])
      allowSetUp()

      expect(await noonAfterReset()).toMatchObject([{ noon: '20' }])
      expect(await noonAfterReset()).toMatchObject([{ noon: '20' }])
      expect(audited).not.toEqual([])
      expect(audited).toEqual([...new Set(audited)])
    })

    test('a listener of createSuccess that statements overtake is logged once', async () => {
      const warn = vi.fn()
      const orm = create({ pool: { min: 1, max: 1 }, log: { warn } })
      let pending: Promise<never> | undefined
      orm.client.pool.on('createSuccess', (_: number, client: Connection) => {
        client.query('SELECT 1', () => {})
        return pending
      })
      await attach(orm, servers.options({ replicas: [] }))
      const readAfterReset = () => orm.raw(sql.leaveState).then(() => orm('here'))

      await readAfterReset()
      expect(warn).not.toHaveBeenCalled()

      pending = new Promise(() => {})
      await readAfterReset()
      await readAfterReset()
      expect(warn).toHaveBeenCalledExactlyOnceWith(expect.stringContaining('may run without its settings'))
    })

    test("a listener of release cleans the primary's connections, and waits for none after a replica's read", async () => {
      const warn = vi.fn()
      const { orm, db } = await attached({ pool: { min: 0, max: 2 } }, { logger: { warn } })
      const naming = expect.stringContaining('a listener of release')
      const cleanUp = isPostgres ? 'DISCARD ALL' : 'SET @tenant = NULL'
      const onCleaned = vi.fn()
      orm.client.pool.on('release', (client: pg.Client) => client.query(cleanUp))
      orm.client.pool.on('release', (client: Connection) => client.query(cleanUp, onCleaned))

      await orm('here')
      await expect.poll(() => onCleaned.mock.calls[0]?.[1]).toHaveProperty(isPostgres ? 'command' : 'serverStatus')
      expect(warn).not.toHaveBeenCalledWith(naming)

      await occupy(orm, 2)
      onCleaned.mockClear()
      for (let read = 0; read < 3; read++) await expectOnReplica(db, () => orm('here'))

      expect(orm.client.pool.numPendingAcquires()).toBe(0)
      expect(onCleaned).toHaveBeenCalledWith(null, expect.anything())
      expect(warn).toHaveBeenCalledWith(naming)
    })

    test('options of attach() override the configuration', async () => {
      const pool = isPostgres ? { max: 3 } : { connectionLimit: 3 }
      const connection = { ...servers.login(), database: 'missing' }
      const { orm } = await attached({ connection, pool: { min: 0, max: 1 } }, { primary: servers.cluster.url('primary'), pool })

      await occupy(orm, 3)

      expect(orm.client.pool.numUsed()).toBe(3)
    })

    test('cancellation reaches the server that runs the statement, without a free connection', async () => {
      const { orm, db } = await attached({ pool: { min: 0, max: 1 } })

      // Calls what `.timeout()` calls, but only when the server is seen to run the statement.
      const sleepAndCancel = (node: string) => async (on: Knex) => {
        const connection = await on.client.acquireConnection()
        const hint = node === REPLICA ? '/* tidemark: replica */' : '/* tidemark: primary */'
        const sleeping = Promise.allSettled([on.raw(hint + sql.sleep).connection(connection)])
        await expect.poll(() => servers.cluster.query(node, sql.sleepers)).toHaveLength(1)

        await on.client.cancelQuery(connection)

        await expect.poll(() => servers.cluster.query(node, sql.sleepers)).toEqual([])
        await sleeping
        await on.client.releaseConnection(connection)
      }

      await inSession(db, () => sleepAndCancel(REPLICA)(orm))
      if (version !== '2.4') await inSession(db, () => orm.transaction(sleepAndCancel(REPLICA), { readOnly: true }))
      await inSession(db, () => orm.transaction(sleepAndCancel('primary')))
      await sleepAndCancel('primary')(orm)
    })

    test('cancellation waits for a slow login', async () => {
      const address = await tcpProxy(servers.login().port)
      onTestFinished(() => address.close())
      const { orm } = await attached({ connection: { ...servers.login(), port: address.port } })
      const connection = await orm.client.acquireConnection()
      const sleeping = Promise.allSettled([orm.raw(sql.sleep).connection(connection)])
      onTestFinished(() => orm.client.releaseConnection(connection))
      await expect.poll(() => servers.cluster.query('primary', sql.sleepers)).toHaveLength(1)

      address.acceptAfterMs = 1_500
      await orm.client.cancelQuery(connection)

      await expect.poll(() => servers.cluster.query('primary', sql.sleepers)).toEqual([])
      await sleeping
    })

    test('a write that is cancelled while it waits for a connection never runs', async () => {
      const { orm, db } = await attached({ pool: { min: 0, max: 2 } })
      const free = await occupy(orm, 2)
      const id = newId()

      const write = inSession(db, () => orm('notes').insert({ id }).timeout(200, { cancel: true }))
      await expect(write).rejects.toThrow('Defined query timeout')
      await expect.poll(() => orm.client.pool.numPendingAcquires()).toBe(0)

      await free()
      expect(await orm('notes').where({ id })).toEqual([])
    })

    test('streams use the replica, and release only their own checkout', async () => {
      const { orm, db } = await attached({ pool: { min: 0, max: 1 } })
      await expectOnReplica(db, () => orm('here').stream().toArray())

      const first = await orm.client.acquireConnection()
      await orm.client.releaseConnection(first)
      const next = await orm.transaction()
      await orm.client.releaseConnection(first)

      expect(await next('here')).toEqual(ON_PRIMARY)
      await next.commit()
    })

    test('an abandoned stream frees its connection', async () => {
      const { orm, db } = await attached({ pool: { min: 0, max: 1 } })
      const many = 'WITH RECURSIVE n AS (SELECT 1 AS i UNION ALL SELECT i + 1 FROM n WHERE i < 900) SELECT i FROM n'

      await inSession(db, async () => {
        for await (const _ of orm.raw(many).stream()) break
      })

      expect(await orm('here')).toEqual(ON_PRIMARY)
    })

    test('a stream that is cancelled before it begins frees its connection', async () => {
      const { orm, db } = await attached({ pool: { min: 0, max: 1 } })
      const cancel = (on: Knex) => once(on('here').stream().destroy(), 'close')
      const cancelEach = async () => {
        await cancel(orm)
        await orm.transaction(cancel)

        const free = await occupy(orm, 1)
        await cancel(orm)
        await free()
      }

      await cancelEach()
      await inSession(db, cancelEach)

      await expect.poll(() => orm.client.pool.numUsed()).toBe(0)
      expect(await orm('here')).toEqual(ON_PRIMARY)
    })

    test('a cached result of a connection function is renewed, also if Knex has used it before', async () => {
      let password = servers.login().password
      let cached: { password: string } | undefined
      const connection = async () => {
        const given = password
        if (cached?.password !== given)
          cached = Object.assign(servers.login(), { password, expirationChecker: () => given !== password })
        return cached
      }
      const orm = create({ connection, pool: { min: 0, max: 8 } })
      await orm('here')
      await attach(orm, servers.options())
      expect(await orm('notes').columnInfo()).toHaveProperty('id')

      password = 'rotated'
      expect((await errorOfNewLogin(orm)).message).toMatch(/password/)

      password = servers.login().password
      await occupy(orm, 8)
    })

    test('earlier transactions and copies keep working, and so do migrations', async () => {
      const orm = create()
      const copy = orm.withUserParams({})
      const earlier = await orm.transaction()
      const db = await attach(orm, servers.options())

      expect(await earlier('here')).toEqual(ON_PRIMARY)
      await earlier.commit()
      await expectOnReplica(db, () => copy('here'))

      const table = `migrated_${newId()}`
      const migration = { up: (on: Knex) => on.schema.createTable(table, columns => columns.jsonb('data')), down: async () => {} }
      const migrationSource = {
        getMigrations: async () => [table],
        getMigrationName: String,
        getMigration: async () => migration,
      }
      await orm.migrate.latest({ migrationSource, tableName: `${table}_log` })
      expect(await orm(table).columnInfo('data')).toMatchObject({ type: isPostgres ? 'jsonb' : 'json' })
    })

    test('destroy() lets a transaction end, and closes the database until initialize()', async () => {
      const warn = vi.fn()
      const { orm, db } = await attached({}, { logger: { warn } })
      const close = vi.spyOn(db, 'close')
      const transaction = await orm.transaction()

      const destroyed = orm.destroy()
      expect(await transaction('here')).toEqual(ON_PRIMARY)
      expect(close).not.toHaveBeenCalled()
      await transaction.commit()
      await destroyed
      expect(close).toHaveBeenCalled()

      orm.initialize({ pool: { min: 0, max: 7 } })
      await expectOnReplica(db, () => orm('here'))
      expect(partsOf(db).core.cluster.primary?.connectionsFor?.()).toBe(7)

      await orm.destroy()
      orm.initialize({ pool: { validate: () => true } })
      expect(warn).toHaveBeenCalledWith(expect.stringContaining('cannot carry over pool.validate'))
      expect(await orm('here')).toEqual(ON_PRIMARY)
    })

    test('a refusal leaves Knex working', async () => {
      const validating = create({ pool: { validate: () => true } })
      await expect(attach(validating, servers.options())).rejects.toThrow('cannot carry over pool.validate')
      expect(await validating('here')).toEqual(ON_PRIMARY)

      const orm = create()
      await expect(attach(orm, { replica: [] } as never)).rejects.toThrow('did you mean replicas?')
      await expect(attach(orm, undefined as never)).rejects.toThrow('takes an object of options')
      await expect(attach(knex, {})).rejects.toThrow('needs the instance')
      await expect(attach(knex({ client: 'mysql' }), {})).rejects.toThrow("'pg' or 'mysql2', not 'mysql'")
      expect(await orm('here')).toEqual(ON_PRIMARY)

      await attach(orm, servers.options())
      await expect(attach(orm, servers.options())).rejects.toThrow('already called')
    })

    test('an unsupported version is refused', async () => {
      const manifest = require(`${version === '2.4' ? 'knex2' : 'knex'}/package.json`)
      const installed = manifest.version
      manifest.version = '2.3.0'
      onTestFinished(() => void Object.assign(manifest, { version: installed }))

      await expect(attach(create(), servers.options())).rejects.toThrow('needs Knex 2.4 to 3.x, not 2.3.0')
    })

    test('a hook that fails shows at the start', async () => {
      const afterCreate = (_: Connection, done: Done) => done(new Error('no tenant'))

      await expect(attach(create({ pool: { afterCreate } }), servers.options())).rejects.toThrow('no tenant')
    })

    if (!isPostgres || version !== '3.3') return

    test('connectionTimeoutMillis limits the login, and not the wait for a free connection', async () => {
      let password = Promise.resolve(servers.login().password)
      const connection = { ...servers.login(), password: () => password, connectionTimeoutMillis: ACQUIRE_MS }
      const { orm, db } = await attached({
        connection,
        acquireConnectionTimeout: 600_000,
        pool: { createTimeoutMillis: 600_000 },
      })
      expect(db.pool).toHaveProperty('options.connectionTimeoutMillis', 600_000)

      password = new Promise(() => {})

      expect(await errorOfNewLogin(orm)).toBeInstanceOf(knex.KnexTimeoutError)
    })

    test("a replica needs only its address, and onConnect follows Knex's setup", async () => {
      const { host, port } = servers.login(REPLICA)
      const onConnect = (client: { query(text: string): unknown }) => client.query(sql.setZone)
      const options = { replicas: [{ config: { host, port } }], pool: { onConnect } }
      const { orm, db } = await attached({ searchPath: ['shop', 'public'] }, options)

      await expectOnReplica(db, () => rowsOf(orm.raw(sql.noon)), { noon: '20' })
      expect(await rowsOf(orm.raw('SHOW search_path'))).toEqual([{ search_path: 'shop, public' }])
    })
  })
})
