/** `pool.query()` and the adapters refuse a statement that only makes a setting, takes a lock or begins a transaction. */
import knex from 'knex'
import pg from 'pg'
import { QueryTypes, Sequelize } from 'sequelize'
import { describe, expect, onTestFinished, test } from 'vitest'
import { Tidemark as Postgres } from '../../src/engines/postgres/index.ts'
import { query } from '../../src/orm/attach/attachment.ts'
import { attach } from '../../src/orm/knex/index.ts'
import { attach as attachSequelize } from '../../src/orm/sequelize/index.ts'
import { openOn } from '../support/scripts.ts'
import { ADAPTERS } from './adapters.ts'
import { describeEachEngine, REPLICA, type Servers } from './servers.ts'

const REFUSAL = { code: 'TIDEMARK_CONFIGURATION', message: expect.stringContaining('one checked-out connection') }

const REFUSED = {
  postgres: [
    'BEGIN',
    'BEGIN; INSERT INTO notes VALUES (-1)',
    'SET ROLE pg_monitor',
    "SELECT set_config('role', 'pg_monitor', false)",
    'SELECT pg_advisory_lock(7)',
    'LISTEN news',
  ],
  mysql: [
    'START TRANSACTION',
    'SET foreign_key_checks = 0, @tenant = 1',
    'SET TRANSACTION READ ONLY',
    "SELECT GET_LOCK('job', 0)",
    'LOCK TABLES notes READ',
    'USE app',
  ],
}

const ACCEPTED = {
  postgres: ['ROLLBACK', 'RESET ALL', "SET LOCAL work_mem = '8MB'", 'BEGIN; SELECT pg_advisory_xact_lock(7); COMMIT'],
  mysql: ['ROLLBACK', 'SET foreign_key_checks = 1', 'SELECT @row := @row + 1 FROM here'],
}

/** A script's own switches and tables stay with it. The settings are those of MikroORM's and Strapi's schema tools. */
const OF_SCRIPT = {
  postgres: [
    "set names 'utf8';\nset session_replication_role = 'replica';",
    'CREATE TEMP TABLE scratch (id int)',
    'INSERT INTO scratch VALUES (1)',
    'INSERT INTO replies VALUES (-1)',
    'DROP TABLE scratch',
    "set session_replication_role = 'origin';",
  ],
  mysql: [
    'set names utf8mb4;',
    'set foreign_key_checks = 0;',
    'set session sql_require_primary_key = 0;',
    'CREATE TEMPORARY TABLE scratch (id int)',
    'INSERT INTO scratch VALUES (1)',
    'INSERT INTO replies VALUES (-1)',
    'DROP TABLE scratch',
    'set foreign_key_checks = 1;',
  ],
}

const CHANGES_NOTHING = { postgres: "SET lock_timeout = '0s'", mysql: 'SET sql_safe_updates = OFF' }

type Send = (text: string) => Promise<unknown>

function pathsOf(servers: Servers): Record<string, (logger: object) => Promise<Send>> {
  const { engine, login } = servers
  const open = (more: object) => openOn(servers, { guarantee: 'read-your-writes', ...more })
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
  const setting = engine === 'postgres' ? 'SET ROLE pg_monitor' : 'SET @tenant = 1'

  test('a setting is accepted wherever later statements share its connection', async () => {
    const orm = await attached()
    const connection = await orm.client.acquireConnection()
    await orm.raw(setting).connection(connection)
    await orm.raw('SELECT 1').connection(connection)
    await orm.client.releaseConnection(connection)
    await orm.transaction(async transaction => void (await transaction.raw(setting)))
    await orm.schema.raw(setting).raw('SELECT 1')

    await expect(orm.schema.raw(setting)).rejects.toMatchObject(REFUSAL)
  })
}

describeEachEngine('a lone statement', testLoneStatements, () => [
  'CREATE TABLE replies (id int, FOREIGN KEY (id) REFERENCES notes (id))',
])

function testLoneStatements(servers: Servers): void {
  const { engine } = servers

  test.for(Object.entries(pathsOf(servers)))('through %s is refused and logged if it only leaves state', async ([, open]) => {
    const lines: string[] = []
    const send = await open({ warn: (line: string) => lines.push(line) })

    for (const text of REFUSED[engine]) await expect(send(text), text).rejects.toMatchObject(REFUSAL)
    for (const text of [CHANGES_NOTHING[engine], ...ACCEPTED[engine]]) await send(text)

    expect(lines.filter(line => line.includes('"SET …" was refused'))).toHaveLength(1)
    expect(await servers.cluster.query('primary', 'SELECT id FROM notes WHERE id < 0')).toEqual([])
  })

  describe('in Knex', () => testKnex(servers))

  test('that changes nothing is accepted by the write pool of an ORM that has a read pool', async () => {
    const serverOf = (node: string) => ({ ...servers.login(node), username: servers.login(node).user })
    const replication = { write: serverOf('primary'), read: [serverOf(REPLICA)] }
    const orm = new Sequelize({ dialect: engine, logging: false, replication })
    onTestFinished(() => orm.close())
    await attachSequelize(orm, servers.options({ keepRouting: true, replicas: undefined, guarantee: undefined } as never))

    await orm.query(CHANGES_NOTHING[engine])
    await expect(orm.query(servers.sql.setZone)).rejects.toMatchObject(REFUSAL)
    await expect(orm.query(CHANGES_NOTHING[engine], { type: QueryTypes.SELECT })).rejects.toMatchObject(REFUSAL)
  })

  test('that changes nothing is accepted by the read pool', async () => {
    const { pool } = openOn(servers).replica

    await query(pool as never, CHANGES_NOTHING[engine])
    await expect(query(pool as never, servers.sql.setZone)).rejects.toMatchObject(REFUSAL)
  })

  test("is judged by the settings of the instance that sends it, which may be a reader's", async () => {
    const client = engine === 'postgres' ? 'pg' : 'mysql2'
    const afterCreate = (connection: pg.Client, done: () => void) => connection.query(servers.sql.setZone, done)
    const writer = knex({ client, connection: servers.login() })
    const reader = knex({ client, connection: servers.login(REPLICA), pool: { afterCreate } })
    onTestFinished(async () => void (await Promise.all([reader.destroy(), writer.destroy()])))
    await attach(writer, servers.options({ readers: [reader], replicas: undefined, guarantee: undefined } as never))

    await reader.raw(servers.sql.setZone)
    await expect(writer.raw(servers.sql.setZone)).rejects.toMatchObject(REFUSAL)
  })

  test.for(Object.entries(pathsOf(servers)))("through %s, a script's own state lasts until it is undone", async ([, open]) => {
    const send = await open({ warn() {} })

    for (const text of OF_SCRIPT[engine]) await send(text)
    await expect(send('INSERT INTO replies VALUES (-1)')).rejects.toThrow(/foreign key/)
  })

  if (engine !== 'postgres') return

  test('is refused as a query object, too', async () => {
    const db = Postgres.open({ primary: servers.cluster.url('primary'), ...servers.options() } as never)
    onTestFinished(() => db.close())

    await expect(db.pool.query(new pg.Query('SET ROLE pg_monitor', [], () => {}))).rejects.toMatchObject(REFUSAL)
  })
}
