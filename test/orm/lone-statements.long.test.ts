/** A statement whose connection is released right after it is refused if its state would be lost. */
import { createRequire } from 'node:module'
import knex from 'knex'
import { CompiledQuery, Kysely, MysqlDialect, PostgresDialect, sql } from 'kysely'
import pg from 'pg'
import { describe, expect, onTestFinished, test } from 'vitest'
import { Tidemark as Mysql } from '../../src/engines/mysql/index.js'
import { Tidemark as Postgres } from '../../src/engines/postgres/index.js'
import { query } from '../../src/orm/attach/attachment.js'
import { attach } from '../../src/orm/knex/index.js'
import { ADAPTERS } from './adapters.js'
import { describeEachEngine, newId, type Servers } from './servers.js'

const REFUSAL = { code: 'TIDEMARK_CONFIGURATION', message: expect.stringContaining('one checked-out connection') }

const REFUSED = {
  postgres: [
    'BEGIN',
    'BEGIN; INSERT INTO notes VALUES (-1)',
    'SET ROLE pg_monitor',
    "SELECT set_config('role', 'pg_monitor', false)",
    'SELECT pg_advisory_lock(7)',
    'LISTEN news',
    'CREATE TEMP TABLE notes (id int)',
  ],
  mysql: [
    'START TRANSACTION',
    'SET foreign_key_checks = 0',
    'SET TRANSACTION READ ONLY',
    "SELECT GET_LOCK('job', 0)",
    'LOCK TABLES notes READ',
    'USE app',
    'CREATE TEMPORARY TABLE notes (id int)',
  ],
}

const ACCEPTED = {
  postgres: ['ROLLBACK', 'RESET ALL', "SET LOCAL work_mem = '8MB'", 'BEGIN; SELECT pg_advisory_xact_lock(7); COMMIT'],
  mysql: ['ROLLBACK', 'SET foreign_key_checks = 1', 'SELECT @row := @row + 1 FROM here'],
}

const LUCID = {
  postgres: ["SELECT PG_TRY_ADVISORY_LOCK('1') as lock_status;", "SELECT PG_ADVISORY_UNLOCK('1') as lock_status;"],
  mysql: ["SELECT GET_LOCK('1', 0) as lock_status;", "SELECT RELEASE_LOCK('1') as lock_status;"],
} as const

type Send = (text: string) => Promise<unknown>

function openOn({ engine, login, options }: Servers, more: object): Postgres {
  const db = (engine === 'postgres' ? Postgres : Mysql).open({ primary: { config: login() }, ...options(more) } as never)
  onTestFinished(() => db.close())
  return db as Postgres
}

function kyselyOn(servers: Servers, more: object, hooks = {}): Kysely<unknown> {
  const config = { pool: openOn(servers, more).pool, ...hooks } as never
  return new Kysely({ dialect: servers.engine === 'postgres' ? new PostgresDialect(config) : new MysqlDialect(config) })
}

function pathsOf(servers: Servers): Record<string, (logger: object) => Promise<Send>> {
  const { engine, login } = servers
  const open = (more: object) => openOn(servers, more)
  const throughKysely = (orm: Kysely<unknown>) => (text: string) => sql.raw(text).execute(orm)
  const through = (pool: unknown) => (text: string) => query(pool as never, text)

  const ofAdapters = Object.entries(ADAPTERS).map(([name, create]) => {
    const attached = async (logger: object) => {
      const orm = await create({ engine, login })
      onTestFinished(async () => void (await orm.close()))
      await orm.attach(servers.options({ logger } as never))
      return orm.query
    }
    return [name, attached]
  })

  return {
    'db.pool': async logger => through(open({ logger }).pool),
    'db.pool with one server': async logger => through(open({ logger, replicas: [] }).pool),
    'db.pool with a listener': async logger => through(open({ logger }).pool.on('acquire', () => {})),
    'db.primary.pool': async logger => through(open({ logger }).primary.pool),
    'a session': async logger => {
      const session = open({ logger }).session()
      return text => session.query(text)
    },
    Kysely: async logger => throughKysely(kyselyOn(servers, { logger, guarantee: 'latest' })),
    'Kysely with one server': async logger => throughKysely(kyselyOn(servers, { logger, replicas: [] })),
    ...Object.fromEntries(ofAdapters),
  }
}

function testKnex({ engine, login, options }: Servers): void {
  async function attached() {
    const orm = knex({ client: engine === 'postgres' ? 'pg' : 'mysql2', connection: login() })
    onTestFinished(() => orm.destroy())
    await attach(orm, options())
    return orm
  }
  const setting = engine === 'postgres' ? "set session_replication_role = 'replica';" : 'set foreign_key_checks = 0;'

  test('a setting is accepted wherever later statements share its connection', async () => {
    const orm = await attached()
    const connection = await orm.client.acquireConnection()
    await orm.raw(setting).connection(connection)
    await orm.client.releaseConnection(connection)
    await orm.transaction(async transaction => void (await transaction.raw(setting)))
    await orm.schema.raw(setting).raw('SELECT 1')

    await expect(orm.schema.raw(setting)).rejects.toMatchObject(REFUSAL)
  })

  test("the settings of MikroORM's schema tools are accepted while it is loaded", async () => {
    const orm = await attached()
    await expect(orm.raw(setting)).rejects.toMatchObject(REFUSAL)

    const { cache } = createRequire(import.meta.url)
    const path = '/app/node_modules/@mikro-orm/knex/index.js'
    cache[path] = { exports: {} } as NodeJS.Module
    onTestFinished(() => void delete cache[path])

    await orm.raw(setting)
    await expect(orm.raw(REFUSED[engine][2])).rejects.toMatchObject(REFUSAL)
  })

  test("Lucid's migration lock lasts until its unlock, or until Knex is destroyed", async () => {
    const [orm, other] = [await attached(), await attached()]
    const [lock, unlock] = LUCID[engine]
    const statusOf = (each: typeof orm, text: string) =>
      each.raw(text).then(result => Number((result.rows ?? result[0])[0].lock_status))

    expect(await statusOf(orm, lock)).toBe(1)
    await orm('notes').insert({ id: newId() })
    expect(await statusOf(other, lock)).toBe(0)
    expect(await statusOf(orm, unlock)).toBe(1)

    expect(await statusOf(other, lock)).toBe(1)
    await other.destroy()
    await expect.poll(() => statusOf(orm, lock)).toBe(1)
  })
}

describeEachEngine('a lone statement', servers => {
  const { engine } = servers

  test.for(Object.entries(pathsOf(servers)))('through %s is refused and logged if it only leaves state', async ([, open]) => {
    const lines: string[] = []
    const send = await open({ warn: (line: string) => lines.push(line) })

    for (const text of REFUSED[engine]) await expect(send(text), text).rejects.toMatchObject(REFUSAL)
    for (const text of ACCEPTED[engine]) await send(text)

    expect(lines.filter(line => line.includes('"SET …" was refused'))).toHaveLength(1)
    expect(await servers.cluster.query('primary', 'SELECT id FROM notes WHERE id < 0')).toEqual([])
  })

  describe('in Knex', () => testKnex(servers))

  test('in Kysely, a setting is accepted from a hook, or on a connection that then needs no query', async () => {
    const setting = CompiledQuery.raw(servers.sql.setZone)
    const onReserveConnection = (connection: Pick<Kysely<unknown>, 'executeQuery'>) => connection.executeQuery(setting)
    const orm = kyselyOn(servers, { guarantee: 'latest' }, { onReserveConnection })

    await orm.connection().execute(async () => {})
    await orm.connection().execute(connection => connection.executeQuery(setting))
    expect((await sql.raw(servers.sql.noon).execute(orm)).rows).toMatchObject([{ noon: '20' }])

    await expect(orm.executeQuery(setting)).rejects.toMatchObject(REFUSAL)
  })

  test("in Kysely, a setting that fails keeps the server's error", async () => {
    await expect(sql`SET nonsense = 1`.execute(kyselyOn(servers, {}))).rejects.toThrow('nonsense')
  })

  if (engine !== 'postgres') return

  test("in Kysely, a hook that only repeats the connections' time zone hides no lone setting", async () => {
    const repeated = CompiledQuery.raw("SET TIME ZONE 'Europe/Oslo'")
    const onReserveConnection = (connection: Pick<Kysely<unknown>, 'executeQuery'>) => connection.executeQuery(repeated)
    const orm = kyselyOn(servers, { guarantee: 'latest', pool: { options: '-c TimeZone=Europe/Oslo' } }, { onReserveConnection })
    await sql`DELETE FROM notes WHERE false`.execute(orm)

    await orm.executeQuery(repeated)
    await expect(sql`SET ROLE pg_monitor`.execute(orm)).rejects.toMatchObject(REFUSAL)
  })

  test('is refused as a query object, too', async () => {
    const db = Postgres.open({ primary: servers.cluster.url('primary'), ...servers.options() } as never)
    onTestFinished(() => db.close())

    await expect(db.pool.query(new pg.Query('SET ROLE pg_monitor', [], () => {}))).rejects.toMatchObject(REFUSAL)
  })
})
