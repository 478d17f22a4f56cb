/** A reader with `replication` whose own connections to the primary are read-only. The replica is paused. */
import { QueryTypes, type Sequelize } from 'sequelize'
import type { DataSource } from 'typeorm'
import { beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { describeRule, newId, REPLICA } from '../../rules/table/index.ts'
import { NEVER_STUCK, SECRET } from '../../support/database.ts'
import { PATIENCE_MS } from '../../support/patience.ts'
import { startPgBouncer } from '../../support/pgbouncer.ts'
import { inSession } from '../servers.ts'
import { type Connection, type Instance, type InstanceConfig, ORMS } from './instances.ts'

const SET_READ_ONLY = { postgres: 'SET default_transaction_read_only = on', mysql: 'SET SESSION TRANSACTION READ ONLY' }
const PURGE = {
  postgres: 'CREATE FUNCTION purge_notes() RETURNS int LANGUAGE sql AS $$ DELETE FROM notes; SELECT 1 $$',
  mysql: 'CREATE FUNCTION purge_notes() RETURNS int DETERMINISTIC BEGIN DELETE FROM notes; RETURN 1; END',
}
/** Each fails the second time in one session. */
const ONLY_ONCE = { postgres: 'PREPARE once AS SELECT 1', mysql: 'CREATE TEMPORARY TABLE once (id int)' }
const READ_ONLY = /read.only/i

const sending = (sql: string) => (connection: Connection) => new Promise<void>(done => connection.query(sql, () => done()))

describeRule('a read-only reader with replication', { schema: engine => [PURGE[engine]] }, servers => {
  const { engine, kind } = servers
  const byHook = { onConnection: sending(SET_READ_ONLY[engine]) }
  const byOption = { ofDriver: { options: '-c default_transaction_read_only=on' } }
  // PgBouncer refuses the option, and mysql2 has none.
  const ways = Object.entries(kind === 'PostgreSQL' ? { 'a hook': byHook, 'an option': byOption } : { 'a hook': byHook })

  beforeAll(() => servers.cluster.pause(REPLICA))

  function loginAt(node: string): InstanceConfig['login'] {
    const { hostname, port, username, password, pathname } = new URL(servers.url(node))
    return { host: hostname, port: +port, user: username, password: decodeURIComponent(password), database: pathname.slice(1) }
  }

  describe.each(['Sequelize', 'TypeORM'] as const)('in %s', name => {
    /** The writer has one connection, so it soon gets one that the reader has used. */
    async function attached(ofReader: Partial<InstanceConfig>, more: object = {}, ofWriter: Partial<InstanceConfig> = {}) {
      const login = ofWriter.login ?? loginAt('primary')
      const writer = await ORMS[name]({ engine, login, max: 1, ...ofWriter })
      const reader = await ORMS[name]({ engine, login, replicas: [loginAt(REPLICA)], ...ofReader })
      onTestFinished(async () => void (await Promise.all([writer.close(), reader.close()])))

      const options = {
        guarantee: 'read-your-writes',
        ...NEVER_STUCK,
        secret: SECRET,
        pollTimeoutMs: PATIENCE_MS,
        logger: { warn() {} },
        ...more,
      }
      const db = await writer.attach({ ...options, readers: [reader.orm] })
      return { db, writer, reader }
    }

    async function deleteInTransaction(reader: Instance) {
      const transaction = await reader.begin()
      await transaction.query('DELETE FROM notes').finally(transaction.commit)
    }

    function queryReadPool({ orm }: Instance, sql: string): Promise<unknown> {
      if (name === 'Sequelize') return (orm as Sequelize).query(sql, { type: QueryTypes.SELECT })
      const runner = (orm as DataSource).createQueryRunner('slave')
      return runner.query(sql).finally(() => runner.release())
    }

    // TypeORM connects before attach(), so its own pool would leave the hook's setting in the pooler's sessions.
    const leaksItself = name === 'TypeORM' && kind === 'PgBouncer'

    test.each(leaksItself ? [] : ways)('with %s, its writes fail, while its reads and the writer work', async (_, config) => {
      const { db, writer, reader } = await attached(config, { failoverWaitMs: PATIENCE_MS })
      const writes = [() => reader.query('DELETE FROM notes'), () => reader.save(newId()), () => deleteInTransaction(reader)]
      writes.push(
        () => reader.query('/* not of the type SELECT */ SELECT purge_notes()'),
        () => queryReadPool(reader, 'SELECT purge_notes()'),
        () => queryReadPool(reader, '/* tidemark: replica */ SELECT purge_notes()'),
      )

      for (const write of writes) {
        const id = newId()
        await inSession(db, async () => {
          await writer.save(id)
          await expect(write()).rejects.toThrow(READ_ONLY)
          expect(await reader.has(id)).toBe(true)
        })
      }
    })

    describe.each(kind === 'PgBouncer' ? [] : [ONLY_ONCE[engine]])('if it shares the hook "%s" with the writer', sql => {
      const onConnection = (connection: Connection) =>
        new Promise<void>((resolve, reject) => connection.query(sql, error => (error ? reject(error) : resolve())))
      // A listener of mysql2 cannot fail.
      const shared = name === 'TypeORM' && engine === 'mysql' ? { onConnection: sending(sql) } : { onConnection }

      test('it writes', async () => {
        const { db, reader } = await attached(shared, {}, shared)

        const id = newId()
        expect(await inSession(db, () => reader.save(id).then(() => reader.has(id)))).toBe(true)
      })

      const modes = kind === 'PostgreSQL' ? ['session'] : []
      test.each(modes)('it writes behind a pooler in %s mode, unless it is read-only', async mode => {
        const pooler = await startPgBouncer(servers.url('primary'), { settings: { pool_mode: mode } })
        onTestFinished(() => pooler.close())
        const ofWriter = { ...shared, login: { ...loginAt('primary'), port: +new URL(pooler.url).port } }

        const writable = await attached(shared, {}, ofWriter)
        await inSession(writable.db, () => writable.reader.save(newId()))

        const both = (connection: Connection) => shared.onConnection(connection).then(() => byHook.onConnection(connection))
        const { db, writer, reader } = await attached({ onConnection: both }, {}, ofWriter)
        await expect(inSession(db, () => reader.query('DELETE FROM notes'))).rejects.toThrow(READ_ONLY)
        await inSession(db, () => writer.save(newId()))
      })

      test('a later step of its own hook still makes it read-only', async () => {
        const both = (connection: Connection) => shared.onConnection(connection).then(() => byHook.onConnection(connection))
        const { db, writer, reader } = await attached({ onConnection: both }, {}, shared)

        await expect(inSession(db, () => reader.query('DELETE FROM notes'))).rejects.toThrow(READ_ONLY)
        await inSession(db, () => writer.save(newId()))
      })
    })

    const inTurn =
      (...texts: string[]) =>
      async (connection: Connection) => {
        for (const text of texts) await sending(text)(connection)
      }
    const failInTransaction = {
      'ignores an error': inTurn('SELECT 1 / 0', 'SELECT 1'),
      'turns read-only mode off, and ignores an error': inTurn('SET default_transaction_read_only TO off', 'SELECT 1 / 0'),
      // DISCARD ALL would undo Sequelize's time zone.
      ...(name === 'TypeORM' && { 'sends DISCARD ALL': (connection: Connection) => connection.query('DISCARD ALL') }),
    }

    test.each(engine === 'postgres' ? Object.entries(failInTransaction) : [])(
      'it writes and vacuums if its hook %s',
      async (_, onConnection) => {
        const { db, reader } = await attached({ onConnection })

        const id = newId()
        expect(await inSession(db, () => reader.save(id).then(() => reader.has(id)))).toBe(true)
        await inSession(db, () => reader.query('VACUUM notes'))
      },
    )

    const makeReadOnly = [
      ['SELECT 1 / 0', SET_READ_ONLY.postgres],
      ['BEGIN', SET_READ_ONLY.postgres, 'COMMIT'],
      ['BEGIN', '/* done */ END', SET_READ_ONLY.postgres],
      [`BEGIN; ${SET_READ_ONLY.postgres}; COMMIT`],
      ['BEGIN; SET SESSION CHARACTERISTICS AS TRANSACTION READ ONLY; COMMIT; BEGIN', 'COMMIT'],
    ]

    test.each(engine === 'postgres' && !leaksItself ? makeReadOnly.map(texts => ({ texts })) : [])(
      'a hook with $texts makes the reader read-only, but not the writer',
      async ({ texts }) => {
        const { db, writer, reader } = await attached({ onConnection: inTurn(...texts) })
        await expect(inSession(db, () => reader.query('DELETE FROM notes'))).rejects.toThrow(READ_ONLY)

        // A pooler hands out its sessions in turn.
        for (let i = 0; i < 10; i++) await inSession(db, () => writer.save(newId()))
      },
    )

    test.each(engine === 'postgres' && !leaksItself ? ['pg_monitor'] : [])(
      "a hook's tenant and its role %s apply to the reader's writes, but not to the writer's",
      async role => {
        await servers.cluster.query('primary', `GRANT ALL ON notes TO ${role}`)
        const { db, writer, reader } = await attached({ onConnection: inTurn(`SET ROLE ${role}`, "SET app.tenant = 'a'") })
        const state = "current_user::text AS who, coalesce(current_setting('app.tenant', true), '') AS tenant"
        const stateOf = (instance: Instance) =>
          inSession(db, () => instance.query(`WITH n AS (INSERT INTO notes VALUES (${newId()})) SELECT ${state}`))

        expect((await stateOf(reader)).flat()).toContainEqual({ who: role, tenant: 'a' })
        for (let i = 0; i < 10; i++)
          expect((await stateOf(writer)).flat()).toContainEqual({ who: loginAt('primary').user, tenant: '' })
      },
    )

    describe.each(kind === 'PgBouncer' && !leaksItself ? ['a transaction'] : [])('a statement that cannot run in %s', () => {
      const newIndex = () => `CREATE INDEX CONCURRENTLY notes_${newId()} ON notes (id)`

      async function readerWith(...hook: string[]) {
        const { reader } = await attached({ onConnection: inTurn(...hook) }, { guarantee: 'latest' })
        return (sql: string) => reader.query(sql)
      }

      test("runs without the hook's settings", async () => {
        const send = await readerWith(
          "SET app.tenant = 'a'",
          'SET statement_timeout = 600000',
          'SET search_path = "$user", public',
        )
        for (const sql of ['VACUUM notes', newIndex()]) await send(sql)
      })

      test("DISCARD ALL runs, and the hook's settings still apply afterwards", async () => {
        const send = await readerWith('SET ROLE pg_monitor', 'SET search_path = other')
        await send('DISCARD ALL')
        expect((await send('SELECT current_user::text AS who')).flat()).toContainEqual({ who: 'pg_monitor' })
      })

      test('is refused if it is a procedure that commits, and other errors reach the caller too', async () => {
        const send = await readerWith("SET app.tenant = 'a'")
        await expect(send('DO $$ BEGIN COMMIT; END $$')).rejects.toThrow("without the reader's settings")
        for (let i = 0; i < 50; i++) await expect(send('INSERT INTO notes VALUES (1 / 0)')).rejects.toThrow('division by zero')
      })

      test("is refused if it would define something without the hook's role", async () => {
        const send = await readerWith('SET ROLE pg_monitor')
        await send('VACUUM notes')
        await expect(send(newIndex())).rejects.toThrow("without the reader's role")
      })

      test('is refused if it would find a table of another schema, or lose read-only mode', async () => {
        await expect((await readerWith('SET search_path = other'))('VACUUM notes')).rejects.toThrow('search_path')
        await expect((await readerWith(SET_READ_ONLY.postgres))(newIndex())).rejects.toThrow(READ_ONLY)
      })
    })

    test.each(engine === 'postgres' ? ['SELECT pg_is_in_recovery()'] : [])(
      'it writes if a transaction of its hook sets read-only mode only where %s',
      async condition => {
        const setting = `SELECT set_config('default_transaction_read_only', 'on', false) WHERE (${condition})`
        const { db, reader } = await attached({ onConnection: inTurn('BEGIN', setting, 'COMMIT') })

        const id = newId()
        expect(await inSession(db, () => reader.save(id).then(() => reader.has(id)))).toBe(true)
      },
    )

    test('a hook that makes only the replicas read-only does not stop its writes', async () => {
      const onConnection = async (connection: Connection) => {
        if ((connection.config?.port ?? connection.port) === loginAt(REPLICA).port) await byHook.onConnection(connection)
      }
      const { db, reader } = await attached({ onConnection })

      const id = newId()
      expect(await inSession(db, () => reader.save(id).then(() => reader.has(id)))).toBe(true)
    })

    // As on a plain pool, a listener that TypeORM's application adds later does not reach the open connections.
    test.each(leaksItself || name === 'TypeORM' ? [] : ['a hook'])('%s that is added after attach() counts too', async () => {
      const { db, reader } = await attached({})
      await inSession(db, () => reader.save(newId()))

      const orm = reader.orm as Sequelize
      orm.afterConnect(connection => byHook.onConnection(connection as Connection))

      await expect(inSession(db, () => reader.query('DELETE FROM notes'))).rejects.toThrow(READ_ONLY)
    })
  })
})
