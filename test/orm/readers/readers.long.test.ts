/** The option `readers`, while both replicas are paused. `test/rules/two-pools` has the routing of its two pools. */

import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import pg from 'pg'
import { DataTypes, type Sequelize } from 'sequelize'
import { beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import type { AttachOptions } from '../../../src/orm/attach/contract/options.ts'
import { describeRule, newId, REPLICA } from '../../rules/table/index.ts'
import { NEVER_STUCK, SECRET } from '../../support/database.ts'
import { freezableClock } from '../../support/freezable-clock.ts'
import { partsOf } from '../../support/inside.ts'
import { PATIENCE_MS } from '../../support/patience.ts'
import { afterChecks } from '../../support/replicas.ts'
import { inSession } from '../servers.ts'
import { type Connection, type Instance, type InstanceConfig, type OpenInstance, ORMS, withKnex2 } from './instances.ts'

const SECOND = 'replica-2'
const SET_ZONE = { postgres: "SET TIME ZONE 'Asia/Shanghai'", mysql: "SET time_zone = '+08:00'" }

const except = { PgBouncer: 'test/rules/two-pools runs readers behind it' }
const schema = () => ['CREATE DATABASE other']

const sending = (sql: string) => (connection: Connection) => new Promise<void>(done => connection.query(sql, () => done()))

/** Collects the stack frames that call `process.nextTick`. To hold the calls back would also stop Node's own streams. */
function watchNextTick(): string[] {
  const { nextTick } = process
  const callers: string[] = []
  process.nextTick = (...call) => {
    callers.push(new Error().stack!.split('\n')[2] ?? '')
    nextTick(...call)
  }
  onTestFinished(() => void Object.assign(process, { nextTick }))
  return callers
}

describeRule('readers', { replicas: 2, except, schema }, servers => {
  const { engine } = servers
  const where = `SELECT port FROM ${servers.here}`
  const nodeOf = async (on: Pick<Instance, 'query'>) => servers.nodeAt((await on.query(where))[0].port)
  const expectOn = (node: string, instance: Instance) => expect.poll(() => nodeOf(instance)).toBe(node)
  const options = (readers: readonly Instance[], more?: object): AttachOptions => ({
    guarantee: 'read-your-writes',
    ...NEVER_STUCK,
    secret: SECRET,
    pollTimeoutMs: PATIENCE_MS,
    logger: { warn() {} },
    readers: readers.map(({ orm }) => orm),
    ...more,
  })

  beforeAll(async () => {
    for (const replica of servers.cluster.replicas) await servers.cluster.pause(replica)
  })

  function loginAt(node: string): InstanceConfig['login'] {
    const { hostname, port, username, password, pathname } = new URL(servers.url(node))
    return { host: hostname, port: +port, user: username, password: decodeURIComponent(password), database: pathname.slice(1) }
  }

  const opener =
    (open: OpenInstance) =>
    async (node: string, config: Partial<InstanceConfig> = {}) => {
      const instance = await open({ engine, login: loginAt(node), ...config })
      onTestFinished(async () => void (await instance.close()))
      return instance
    }

  /** A hook that notes the servers of its connections. */
  function recorder() {
    const nodes = new Set<string | undefined>()
    return { nodes, onConnection: async ({ config, port }: Connection) => nodes.add(servers.nodeAt(config?.port ?? port)) }
  }

  /** Resolves to the lines that `attach()` logs about the readers. */
  async function warningsOf(writer: Instance, ...readers: Instance[]): Promise<string[]> {
    const lines: string[] = []
    await writer.attach(options(readers, { logger: { warn: (line: string) => lines.push(line) } }))
    return lines.filter(line => line.includes('readers['))
  }

  /** Only a reader that Tidemark has taken over gets its refusal of a write. */
  async function expectOwnPools(writer: Instance, reader: Instance) {
    await writer.save(newId())
    expect([await nodeOf(writer), await nodeOf(reader)]).toEqual(['primary', REPLICA])
    expect(await reader.query('DELETE FROM notes WHERE id = 0').then(() => '', String)).not.toContain('db.replica.pool')
  }

  describe.each(Object.entries({ ...ORMS, 'Knex 2': withKnex2 }))('with %s', (name, open) => {
    const create = opener(open)

    test('models, streams and transactions work, and only the reads of an author move', async () => {
      const [writer, reader] = [await create('primary'), await create(REPLICA)]
      const db = await writer.attach(options([reader]))
      await expectOn(REPLICA, reader)

      const id = newId()
      const author = db.session()
      await author.run(() => writer.save(id))

      async function readInEachWay() {
        const [streamed] = await (reader.stream ?? reader.query)(where)
        const transaction = await reader.begin({ readOnly: true })
        const inTransaction = await nodeOf(transaction).finally(transaction.commit)
        return [await reader.has(id), servers.nodeAt(streamed.port), inTransaction]
      }

      // Knex 2.4 has no readOnly, without which a transaction of MySQL uses the primary.
      const ofTransactions = name === 'Knex 2' && engine === 'mysql' ? 'primary' : REPLICA
      // After a transaction on the primary, the session does not go back to the paused replica.
      const isFound = ofTransactions === 'primary'
      expect((await afterChecks(() => inSession(db, readInEachWay))).result).toEqual([isFound, REPLICA, ofTransactions])
      expect(await author.run(readInEachWay)).toEqual([true, 'primary', 'primary'])
      await expect(author.run(() => reader.save(newId()))).rejects.toThrow('db.replica.pool refuses this statement')
    })

    if (name !== 'Sequelize') {
      test('a reader can close right after a stream was left early', async () => {
        const [writer, reader] = [await create('primary'), await create(REPLICA)]
        await writer.attach(options([reader]))
        const uncaught = vi.fn()
        process.on('uncaughtExceptionMonitor', uncaught)
        onTestFinished(() => void process.off('uncaughtExceptionMonitor', uncaught))

        expect(await reader.peek!("SELECT 'a' AS letter UNION ALL SELECT 'b'")).toEqual({ letter: 'a' })
        await reader.close()
        await writer.close()
        // Both can close before the tick in which the stream does.
        await new Promise(resolve => setImmediate(resolve))
        expect(uncaught).not.toHaveBeenCalled()
      })
    }

    // Without Tidemark, mysql2 and TypeORM's pg.Pool need process.nextTick too.
    if (engine === 'postgres' && name !== 'TypeORM') {
      test("no statement needs process.nextTick, which Jest's fake timers hold back", async () => {
        const [writer, reader] = [await create('primary'), await create(REPLICA)]
        const clock = freezableClock()
        const db = await writer.attach(options([reader], { clock }))
        await expectOn(REPLICA, reader)
        const callers = watchNextTick()

        for (let round = 0; round < 3; round++) {
          clock.freeze(400)
          const id = newId()
          await (await writer.begin()).commit()
          await reader.has(id)
          expect(await inSession(db, () => writer.save(id).then(() => reader.has(id)))).toBe(true)
        }
        expect(callers.filter(caller => /pg-pool|src.(core|engines|orm)/.test(caller))).toEqual([])
      })
    }

    test.for(['writer', 'reader'])('when the %s closes first, the other goes on, and closes the database', async first => {
      const [writer, reader] = [await create('primary'), await create(REPLICA)]
      const db = await writer.attach(options([reader]))
      const [closed, other, node] = first === 'writer' ? [writer, reader, REPLICA] : [reader, writer, 'primary']

      await closed.close()
      expect(partsOf(db).isClosed).toBe(false)
      await expect(closed.query(where)).rejects.toThrow()
      await expectOn(node, other)

      await other.close()
      expect(partsOf(db).isClosed).toBe(true)
    })
  })

  describe.each(Object.entries(ORMS))('with %s', (name, open) => {
    const create = opener(open)

    test('each of several readers supplies a replica, its pool size and its hooks', async () => {
      const hooks = [recorder(), recorder(), recorder()]
      const writer = await create('primary', { max: 4, ...hooks[0] })
      const readers = [await create(REPLICA, { max: 2, ...hooks[1] }), await create(SECOND, { max: 3, ...hooks[2] })]
      for (const { nodes } of hooks) nodes.clear()

      const db = await writer.attach(options([...readers, readers[0]]))
      for (const reader of readers) await expect.poll(() => nodeOf(reader)).toMatch(/^replica/)
      expect(await inSession(db, () => writer.save(newId()).then(() => nodeOf(readers[1])))).toBe('primary')

      expect(hooks.map(({ nodes }) => [...nodes].sort())).toEqual([['primary'], ['primary', REPLICA], [SECOND]])
      expect(partsOf(db).core.nodes.map(({ node }) => node.connectionsFor?.())).toEqual([4, 2, 3])
    })

    test("a reader does not inherit the writer's pool size or its driver's options", async () => {
      const ofDriver = engine === 'postgres' ? { statement_timeout: 54_321 } : { maxPreparedStatements: 54_321 }
      const [writer, reader] = [await create('primary', { max: 2, ofDriver }), await create(REPLICA)]
      const { nodes } = partsOf(await writer.attach(options([reader]))).core

      const [option] = Object.keys(ofDriver)
      const configOf = ({ spec }: { spec: object }) => Reflect.get(spec, 'clientConfig') ?? Reflect.get(spec, 'options')
      expect(nodes.map(node => configOf(node)[option])).toEqual([54_321, undefined])
      expect(nodes.map(({ node }) => node.connectionsFor?.())).toEqual([2, name === 'Sequelize' ? 5 : 10])
    })

    test("an instance reconnects without ending the other's transaction", async () => {
      const [writer, reader] = [await create('primary'), await create(REPLICA)]
      const db = await writer.attach(options([reader]))
      const { core } = partsOf(db)

      for (const [closing, other] of [
        [reader, writer],
        [writer, reader],
      ]) {
        const transaction = await other.begin({ readOnly: true })
        await closing.close()
        await closing.reopen()
        await expectOn(closing === writer ? 'primary' : REPLICA, closing)
        await nodeOf(transaction).finally(transaction.commit)
      }
      expect(partsOf(db).core).toBe(core)
    })

    test('all instances reconnect, also to another database, and the startup can be repeated', async () => {
      const logins = [loginAt('primary'), loginAt(REPLICA)]
      const [writer, reader] = [await create('primary', { login: logins[0] }), await create(REPLICA, { login: logins[1] })]
      const db = await writer.attach(options([reader]))
      const author = db.session()
      await author.run(() => writer.save(newId()))

      await Promise.all([writer.close(), reader.close()])
      await Promise.all([reader.reopen(), writer.reopen()])
      await expect(writer.attach(options([]))).rejects.toThrow('readers must list the same instances')
      expect(await writer.attach(options([reader]))).toBe(db)
      await expectOn(REPLICA, reader)
      expect(await db.session(author.token()).run(() => nodeOf(reader))).toBe('primary')

      await Promise.all([writer.close(), reader.close()])
      for (const [index, instance] of [writer, reader].entries()) {
        logins[index].database = 'other'
        await instance.reopen()
        const current = engine === 'mysql' ? 'database()' : 'current_database()'
        expect(await instance.query(`SELECT ${current} AS name`)).toEqual([{ name: 'other' }])
      }
      expect(db.status()).toHaveLength(2)
    })

    test.for(['an empty list', 'the writer', "the primary's address"])('%s means that there is no replica', async spelling => {
      const writer = await create('primary', { max: 2 })
      const reader = spelling === "the primary's address" ? await create('primary') : writer
      const db = await writer.attach(options(spelling === 'an empty list' ? [] : [reader], { replicas: [{ balanced: true }] }))

      const id = newId()
      await writer.save(id)
      expect(await reader.has(id)).toBe(true)
      expect(db.status()).toHaveLength(1)
      if (reader === writer) return

      // On PostgreSQL, a statement has the reason catalog-pending until Tidemark has looked up its tables.
      const reasonsAfterRead = () => reader.has(id).then(() => Object.keys(db.stats().reads.onPrimary))
      await expect.poll(reasonsAfterRead).toContain('no-replica')
      expect(db.stats().reads.onPrimary).not.toHaveProperty('connection-state')

      // As with two pools, transactions that fill the writer's pool can read beside themselves.
      const transactions = [await writer.begin(), await writer.begin()]
      expect(await nodeOf(reader).finally(() => Promise.all(transactions.map(({ commit }) => commit())))).toBe('primary')
    })

    test('a reader is refused by name if its reads would change on another replica, and all keep their pools', async () => {
      const [writer, reader] = [await create('primary'), await create(REPLICA)]
      const zone = engine === 'postgres' ? { options: '-c TimeZone=Asia/Tokyo' } : { timezone: '+09:00' }
      const configured = { ofOrm: { timezone: '+09:00' } }

      const misfits: [string, Partial<InstanceConfig>][] = [
        ['database', { login: { ...loginAt(REPLICA), database: 'other' } }],
        ['time zone', name === 'Sequelize' ? configured : { ofDriver: zone }],
        ['time zone', { onConnection: sending(SET_ZONE[engine]) }],
        engine === 'postgres'
          ? ['role', { onConnection: sending('SET ROLE pg_read_all_data') }]
          : ['option dateStrings', { ofDriver: { dateStrings: true } }],
        engine === 'postgres'
          ? ['search path', { onConnection: sending('SET search_path = app, public') }]
          : ['database', { onConnection: sending('USE other') }],
      ]
      for (const [setting, config] of misfits) {
        const misfit = await create(SECOND, config)
        await expect(writer.attach(options([reader, misfit]))).rejects.toThrow(`readers[1] has another ${setting} than`)
        expect(await misfit.query('SELECT 1 AS one')).toHaveLength(1)
      }

      await expectOwnPools(writer, reader)
      await writer.attach(options([reader]))
      await expect(reader.save(newId())).rejects.toThrow('db.replica.pool refuses this statement')
    })

    test('each setting that a read would lose on another replica is logged', async () => {
      const [setting, other] =
        engine === 'mysql' ? ['group_concat_max_len', 'max_sort_length'] : ['lock_timeout', 'statement_timeout']
      const onConnection = sending(`SET ${setting} = 54321${engine === 'mysql' ? ',' : '; SET'} ${other} = 54321`)
      const lineAbout = (each: string) => expect.stringMatching(`another ${each} than readers.0.: "54321".*the same ${each}$`)

      const besides = async (first: object) =>
        warningsOf(await create('primary'), await create(REPLICA, first), await create(SECOND, { onConnection }))
      expect(await besides({})).toEqual([setting, other].map(lineAbout))
      expect(await besides({ onConnection })).toEqual([])
    })

    test('different functions for converting values are logged', async () => {
      const newParsers = () =>
        engine === 'mysql'
          ? { typeCast: (_field: unknown, next: () => unknown) => next() }
          : { types: { getTypeParser: (id: number) => pg.types.getTypeParser(id) } }
      const ofDriver = newParsers()
      // Sequelize does not pass `types` on to the driver.
      const logged = name === 'Sequelize' && engine === 'postgres' ? [] : Object.keys(ofDriver)

      const besides = async (first: object) =>
        warningsOf(await create('primary'), await create(REPLICA, first), await create(SECOND, { ofDriver }))
      const lines = await besides({ ofDriver: newParsers() })
      expect(lines).toEqual(logged.map(option => expect.stringContaining(`different functions in the option ${option}`)))
      expect(await besides({ ofDriver })).toEqual([])
    })

    test('bad input is refused, and all keep their pools', async () => {
      const [writer, reader] = [await create('primary'), await create(REPLICA)]
      const ofOtherOrm = await opener(name === 'Knex' ? ORMS.Sequelize : ORMS.Knex)(REPLICA)
      const refusalOf = (more: object) => writer.attach(options([reader], more)).catch(error => `${error.name}: ${error.message}`)

      const cases: [object, RegExp][] = [
        [{ readers: reader.orm }, /readers must be an array/],
        [{ readers: null }, /readers must be an array/],
        [{ readers: [undefined] }, /readers\[0\] is not set/],
        [{ readers: [reader.orm, servers.url(SECOND)] }, /readers\[1\]: .* as each of its readers$/],
        [{ readers: [ofOtherOrm.orm] }, /readers\[0\]: .* as each of its readers$/],
        [{ keepRouting: false }, /keepRouting cannot be false/],
        [{ readers: [], replicas: [servers.url(REPLICA)] }, /would never use the replicas/],
      ]
      for (const [more, message] of cases)
        expect(await refusalOf(more)).toMatch(RegExp(`^ConfigurationError: .*${message.source}`))
      await expectOwnPools(writer, reader)

      await writer.attach(options([reader]))
      const second = await create('primary')
      await expect(second.attach(options([reader]))).rejects.toThrow('attach() was already called for readers[0]')
      await expect(reader.attach(options([]))).rejects.toThrow('attach() was already called for this instance')
    })
  })

  describe.each(['Sequelize', 'TypeORM'] as const)('with replication in %s', name => {
    const create = opener(ORMS[name])

    test('a reader keeps its two pools, and its hooks set up its own connections', async () => {
      const hooks = [recorder(), recorder()]
      const writer = await create('primary')
      const reader = await create('primary', { replicas: [loginAt(REPLICA)], ...hooks[0] })
      const plain = await create(SECOND, hooks[1])
      for (const { nodes } of hooks) nodes.clear()
      const db = await writer.attach(options([reader, plain]))

      for (const saving of [writer, reader]) {
        const id = newId()
        expect(await inSession(db, () => saving.save(id).then(() => reader.has(id)))).toBe(true)
        await expect.poll(() => inSession(db, () => reader.has(id))).toBe(false)
      }
      expect(hooks.map(({ nodes }) => [...nodes].sort())).toEqual([['primary', REPLICA], [SECOND]])
    })

    test('a reader is refused with another primary, or with another database on a replica', async () => {
      const writer = await create('primary')
      const elsewhere = await create(SECOND, { replicas: [loginAt(REPLICA)] })
      const mixed = await create('primary', { replicas: [loginAt(REPLICA), { ...loginAt(SECOND), database: 'other' }] })

      await expect(writer.attach(options([elsewhere]))).rejects.toThrow("is not the writer's server")
      await expect(writer.attach(options([mixed]))).rejects.toThrow('readers[0] has another database')
    })
  })

  test('a script exits without closing the instances that it has not used', async () => {
    const given = {
      engine,
      urls: ['primary', REPLICA].map(servers.url),
      options: { guarantee: 'read-your-writes', secret: SECRET, pollTimeoutMs: PATIENCE_MS },
    }
    const args = [join(import.meta.dirname, 'seed-script.mjs'), JSON.stringify(given)]

    const { stdout } = await promisify(execFile)(process.execPath, args, { timeout: 3 * PATIENCE_MS })
    expect(stdout).toBe('done\n')
  })

  describe('with one ORM', () => {
    const [knex, sequelize] = [opener(ORMS.Knex), opener(ORMS.Sequelize)]

    test('another engine, readers with different users or search paths, or replication, is refused without a connection', async () => {
      const writer = await knex('primary')
      const refusalOf = async (config: Partial<InstanceConfig>) =>
        writer.attach(options([await knex(SECOND), await knex(REPLICA, config)])).catch(error => error.message)

      expect(await refusalOf({ login: { ...loginAt(REPLICA), user: 'reader' } })).toContain(
        'another user than readers[0]: "reader"',
      )
      expect(await refusalOf({ engine: engine === 'mysql' ? 'postgres' : 'mysql' })).toContain(`the writer is for ${engine}`)
      if (engine === 'postgres') {
        const unreachable = { login: { ...loginAt(REPLICA), host: '/no/such/folder' } }
        expect(await refusalOf({ ...unreachable, ofOrm: { searchPath: ['app'] } })).toContain('another search path')
        expect(await refusalOf({ ...unreachable, ofDriver: { options: '-c search_path=app' } })).toContain('another search path')
      }

      const replicated = await sequelize('primary', { ofOrm: { replication: { write: {}, read: [loginAt(REPLICA)] } } })
      await expect(replicated.attach(options([await sequelize(SECOND)]))).rejects.toThrow('the writer has the option replication')
    })

    test('instances with the same settings are accepted, and an entry of replicas completes a reader', async () => {
      const config = { onConnection: sending(SET_ZONE[engine]), ofOrm: { searchPath: ['public', 'app'] } }
      const [writer, reader] = [await knex('primary', config), await knex(REPLICA, config)]
      const db = await writer.attach(options([reader], { replicas: [{ balanced: true }] }))

      await expectOn(REPLICA, reader)
      expect(partsOf(db).core.nodes.map(({ node }) => node.balanced)).toEqual([false, true])
    })

    test('each entry of replicas completes the reader at its index', async () => {
      const writer = await knex('primary')
      const readers = [await knex(REPLICA, { max: 2 }), await knex(SECOND, { max: 3 })]
      const db = await writer.attach(options(readers, { replicas: [{ balanced: false }, { balanced: true }] }))

      await expectOn(REPLICA, readers[0])
      const [, ...replicas] = partsOf(db).core.nodes
      expect(replicas.map(({ node }) => ({ max: node.connectionsFor?.(), balanced: node.balanced }))).toEqual([
        { max: 2, balanced: false },
        { max: 3, balanced: true },
      ])
    })

    test("Sequelize's writer may still write in a readOnly transaction", async () => {
      const writer = await sequelize('primary')
      await writer.attach(options([await sequelize(REPLICA)]))

      const id = newId()
      const transaction = await writer.begin({ readOnly: true })
      await transaction.query(`INSERT INTO notes VALUES (${id})`).finally(transaction.commit)
      expect(await writer.has(id)).toBe(true)
    })

    test('a data source may be initialized after attach(), while the other is in use', async () => {
      const typeorm = opener(ORMS.TypeORM)
      const [writer, reader] = [await typeorm('primary'), await typeorm(REPLICA)]
      await writer.close()

      const db = await writer.attach(options([reader]))
      await expectOn(REPLICA, reader)
      await writer.reopen()
      expect(await inSession(db, () => writer.save(newId()).then(() => nodeOf(reader)))).toBe('primary')
    })

    if (engine === 'postgres') {
      test('Sequelize parses arrays of enums that are created after attach(), on every server', async () => {
        const { cluster } = servers
        const [writer, reader, alone] = [await sequelize('primary'), await sequelize(REPLICA), await sequelize('primary')]
        await writer.attach(options([reader]))
        await alone.attach(options([], { readers: undefined }))
        await cluster.resume(REPLICA)
        onTestFinished(() => cluster.pause(REPLICA))

        const select = (type: string) => `SELECT '{admin}'::${type}[] AS roles, port FROM ${servers.here}`
        async function expectArray(type: string, node: string, query: Instance['query']) {
          await cluster.caughtUp(REPLICA)
          let row: Record<string, unknown> = {}
          const answeredBy = async () => {
            row = (await query(select(type)))[0]!
            return servers.nodeAt(row.port)
          }
          await expect.poll(answeredBy).toBe(node)
          expect(row.roles).toEqual(['admin'])
        }

        // Sequelize does not know of this migration, but loads the types at its first query.
        await cluster.query('primary', "CREATE TYPE early AS ENUM ('admin')")
        await cluster.caughtUp(REPLICA)
        expect(await reader.query(select('early'))).toMatchObject([{ roles: ['admin'] }])
        await expectArray('early', REPLICA, reader.query)
        await expectArray('early', 'primary', sql => reader.query(`${sql} /* tidemark: primary */`))
        await expectArray('early', 'primary', alone.query)

        await (writer.orm as Sequelize)
          .getQueryInterface()
          .createTable('late', { roles: DataTypes.ARRAY(DataTypes.ENUM('admin')) })
        await expectArray('enum_late_roles', REPLICA, reader.query)
      })

      test("Sequelize's first read gets its types from a replica while the primary is silent", async () => {
        const { cluster } = servers
        const [writer, reader] = [await sequelize('primary'), await sequelize(REPLICA)]
        await writer.attach(options([reader]))
        await cluster.resume(REPLICA)
        onTestFinished(() => cluster.pause(REPLICA))
        await cluster.query('primary', "CREATE TYPE mood AS ENUM ('calm')")
        await cluster.caughtUp(REPLICA)

        // The silence ends after the checkout, because a new statement may need the primary's catalog.
        const thaw = () => cluster.thaw('primary')
        const orm = reader.orm as Sequelize
        orm.addHook('beforeQuery', thaw)
        onTestFinished(thaw)
        await cluster.freeze('primary')

        expect(await reader.query("SELECT '{calm}'::mood[] AS moods")).toEqual([{ moods: ['calm'] }])
      })
    }

    // This ends the cluster's primary, so it comes last.
    test("a reader that is down does not stop the start, and a promoted one gets the writer's hooks", async () => {
      const { cluster } = servers
      await cluster.kill(SECOND)
      await cluster.resume(REPLICA)
      await cluster.caughtUp(REPLICA)

      const readOnly = engine === 'postgres' ? 'SET default_transaction_read_only = on' : 'SET SESSION TRANSACTION READ ONLY'
      const hook = recorder()
      const [writer, reader] = [await knex('primary', hook), await knex(REPLICA, { onConnection: sending(readOnly) })]
      await writer.attach(options([reader, await knex(SECOND)]))
      await expectOn(REPLICA, reader)

      // On PostgreSQL, the reader's URL can make it read-only too.
      const ofDriver = { options: '-c default_transaction_read_only=on' }
      const otherWriters: Instance[] = []
      for (const create of Object.values(ORMS).map(opener)) {
        const otherWriter = await create('primary')
        const otherReader = await create(REPLICA, engine === 'postgres' ? { ofDriver } : { onConnection: sending(readOnly) })
        await otherWriter.attach(options([otherReader]))
        await expectOn(REPLICA, otherReader)
        otherWriters.push(otherWriter)
      }

      await cluster.kill('primary')
      await cluster.promote(REPLICA)
      for (const each of [writer, ...otherWriters]) {
        await expect.poll(() => each.save(newId()).then(() => 'saved', String)).toBe('saved')
      }
      expect([...hook.nodes]).toEqual(['primary', REPLICA])
    })
  })
})
