/**
 * Usage: node migrate.mjs TOOL PRIMARY [REPLICA]. Runs one tool's migration, through Tidemark if there is a replica.
 *
 * Each migration deletes a parent row while foreign keys are not checked. If that setting is lost, the child row is deleted too.
 */
import { mkdir, mkdtemp, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'

const [tool, primary, replica] = process.argv.slice(2)
const isMysql = primary.startsWith('mysql')
const { hostname: host, port, username: user, password, pathname } = new URL(primary)
const login = { host, port: Number(port), user, password: decodeURIComponent(password), database: pathname.slice(1) }
const options = { replicas: [replica], pollTimeoutMs: 30_000, logger: { warn() {} } }

const CREATE = [
  'create table parents (id int primary key)',
  'create table children (id int, foreign key (id) references parents (id) on delete cascade)',
  'insert into parents values (1)',
  'insert into children values (1)',
]
const [OFF, ON] = isMysql
  ? ['set foreign_key_checks = 0', 'set foreign_key_checks = 1']
  : ['set session_replication_role = replica', 'set session_replication_role = origin']
const MIGRATION = [...CREATE, OFF, 'delete from parents', ON]
const SCRIPT = MIGRATION.map(text => `${text};\n`).join('')

async function sendAll(send, texts = MIGRATION) {
  for (const text of texts) await send(text)
}

async function openPool(more) {
  if (replica !== undefined) {
    const { tidemark } = await import(isMysql ? 'tidemark/mysql' : 'tidemark/postgres')
    return (await tidemark({ primary, ...options, pool: more })).pool
  }
  return isMysql ? (await import('mysql2')).createPool({ ...login, ...more }) : new (await import('pg')).Pool(login)
}

async function attached(adapter, orm) {
  if (replica !== undefined) await (await import(`tidemark/${adapter}`)).attach(orm, options)
  return orm
}

async function kyselyDialect(more) {
  const { MysqlDialect, PostgresDialect } = await import('kysely')
  return new (isMysql ? MysqlDialect : PostgresDialect)({ pool: await openPool(more) })
}

async function folderWith(files) {
  const folder = resolve(await mkdtemp('migration-'))
  for (const [name, text] of Object.entries(files)) {
    await mkdir(join(folder, name, '..'), { recursive: true })
    await writeFile(join(folder, name), text)
  }
  return folder
}

/** The manual's line for the tools that need one connection. Plain pools get them as the pool. */
const oneConnection = async pool => (replica === undefined ? pool : await pool.connect())

async function mikroOrm(work) {
  const { MikroORM, EntitySchema } = await import(isMysql ? '@mikro-orm/mysql' : '@mikro-orm/postgresql')
  const { Migration, Migrator } = await import('@mikro-orm/migrations')
  class First extends Migration {
    up() {
      for (const text of MIGRATION) this.addSql(text)
    }
  }

  const usesKnex = tool.includes('6')
  const note = new EntitySchema({ name: 'Note', tableName: 'notes', properties: { id: { type: 'number', primary: true } } })
  const orm = await MikroORM.init({
    clientUrl: primary,
    entities: [note],
    extensions: [Migrator],
    migrations: { migrationsList: [First], transactional: false, snapshot: false, silent: true, path: await folderWith({}) },
    ...(!usesKnex && replica !== undefined && { driverOptions: await kyselyDialect() }),
  })
  if (usesKnex) await attached('knex', orm.em.getConnection().getKnex())
  await work(orm)
}

async function useSchemaTools({ schema }) {
  const call = (name, ...args) => (schema[name] ?? schema[`${name}Schema`] ?? schema[`${name}Database`]).call(schema, ...args)
  await call('create')
  await call('update')
  await call('clear')
  await call('drop')
  await sendAll(text => schema.execute(`${text};`), CREATE)
  await schema.execute('delete from parents;\n', { wrap: true })
}

async function knexMigration(config) {
  const { default: knex } = await import('knex')
  const orm = await attached('knex', knex({ client: isMysql ? 'mysql2' : 'pg', connection: login }))
  const migration = { config, up: each => sendAll(text => each.raw(text)), down() {} }
  const migrationSource = {
    getMigrations: async () => ['first'],
    getMigrationName: name => name,
    getMigration: async () => migration,
  }
  await orm.migrate.latest({ migrationSource })
}

const withForeignKeysOff = orm => {
  orm.config.get('schemaGenerator').disableForeignKeys = true
  return useSchemaTools(orm)
}

const TOOLS = {
  Knex: () => knexMigration({}),
  'Knex without a transaction': () => knexMigration({ transaction: false }),

  async Sequelize() {
    const { Sequelize, DataTypes } = await import('sequelize')
    const orm = await attached('sequelize', new Sequelize(primary, { logging: false }))
    orm.define('note', { title: DataTypes.TEXT })
    await orm.sync({ force: true })
    await orm.sync({ alter: true })
    await orm.getQueryInterface().dropAllTables()
    await sendAll(text => orm.query(text))
  },

  async TypeORM() {
    const { DataSource, EntitySchema } = await import('typeorm')
    class First1700000000000 {
      up = runner => sendAll(text => runner.query(text))
    }
    const note = new EntitySchema({ name: 'note', columns: { id: { type: 'int', primary: true } } })
    const source = new DataSource({
      type: isMysql ? 'mysql' : 'postgres',
      url: primary,
      entities: [note],
      migrations: [First1700000000000],
    })
    await (await attached('typeorm', source)).initialize()
    await source.synchronize(true)
    await source.runMigrations({ transaction: 'none' })
  },

  async Kysely() {
    const { Kysely, sql } = await import('kysely')
    const { Migrator } = await import('kysely/migration')
    const first = { up: each => sendAll(text => sql.raw(text).execute(each)) }
    const db = new Kysely({ dialect: await kyselyDialect() })
    const { error } = await new Migrator({ db, provider: { getMigrations: async () => ({ first }) } }).migrateToLatest()
    if (error) throw error
  },

  async Drizzle() {
    const driver = isMysql ? 'drizzle-orm/mysql2' : 'drizzle-orm/node-postgres'
    const [{ drizzle }, { migrate }] = [await import(driver), await import(`${driver}/migrator`)]
    const migrationsFolder = await folderWith({
      'meta/_journal.json': JSON.stringify({ entries: [{ idx: 0, when: 1, tag: 'first', breakpoints: true }] }),
      'first.sql': MIGRATION.join('--> statement-breakpoint'),
    })
    await migrate(drizzle({ client: await openPool() }), { migrationsFolder })
  },

  async 'drizzle-seed'() {
    const [{ drizzle }, { int, mysqlTable }] = [await import('drizzle-orm/mysql2'), await import('drizzle-orm/mysql-core')]
    const db = drizzle({ client: await openPool() })
    await sendAll(text => db.execute(text), CREATE)
    await (await import('drizzle-seed')).reset(db, { parents: mysqlTable('parents', { id: int().primaryKey() }) })
  },

  'MikroORM 7': () => mikroOrm(orm => orm.migrator.up()),
  "MikroORM 7's schema tools": () => mikroOrm(withForeignKeysOff),
  'MikroORM 6': () => mikroOrm(orm => orm.migrator.up()),
  "MikroORM 6's schema tools": () => mikroOrm(withForeignKeysOff),

  async Lucid() {
    const { AppFactory } = await import('@adonisjs/core/factories/app')
    const { EmitterFactory } = await import('@adonisjs/core/factories/events')
    const { LoggerFactory } = await import('@adonisjs/core/factories/logger')
    const { Database } = await import('@adonisjs/lucid/database')
    const { MigrationRunner } = await import('@adonisjs/lucid/migration')
    // Real migrations also set a search path or a variable, while Lucid holds its lock.
    const texts = [isMysql ? 'set @step = 1' : 'set search_path = public', ...MIGRATION]
    const folder = await folderWith({
      'migrations/first.js': `import { BaseSchema } from '@adonisjs/lucid/schema'
        export default class extends BaseSchema { up() { for (const text of ${JSON.stringify(texts)}) this.schema.raw(text) } }`,
    })

    const app = new AppFactory().create(pathToFileURL(`${folder}/`))
    await app.init()
    const main = { client: isMysql ? 'mysql2' : 'pg', connection: login, migrations: { paths: ['migrations'] } }
    const lucid = new Database(
      { connection: 'main', connections: { main } },
      new LoggerFactory().create(),
      new EmitterFactory().create(app),
    )
    const runner = new MigrationRunner(await attached('knex', lucid), app, { direction: 'up' })
    await runner.run()
    if (runner.error) throw runner.error
  },

  async Strapi() {
    const { Database } = await import('@strapi/database')
    const connection = { client: isMysql ? 'mysql' : 'postgres', connection: login }
    const settings = { migrations: { dir: await folderWith({}) }, forceMigration: true, runMigrations: true }
    const db = new Database({ connection, settings, logger: { ...console, debug() {}, info() {} } })
    await attached('knex', db.connection)
    await db.init({
      models: [{ uid: 'note', singularName: 'note', tableName: 'notes', attributes: { id: { type: 'increments' } } }],
    })
    await db.schema.create()
    await db.schema.syncSchema()
    await sendAll(text => db.connection.raw(text))
  },

  async 'node-pg-migrate'() {
    const { runner } = await import('node-pg-migrate')
    const dir = await folderWith({ '1700000000000_first.sql': SCRIPT })
    const dbClient = await oneConnection(await openPool())
    await runner({
      dbClient,
      dir,
      direction: 'up',
      migrationsTable: 'migrations',
      schema: 'public',
      singleTransaction: true,
      log() {},
    })
  },

  async 'postgres-migrations'() {
    const { migrate } = await import('postgres-migrations')
    await migrate({ client: await oneConnection(await openPool()) }, await folderWith({ '1_first.sql': SCRIPT }))
  },

  async Postgrator() {
    const { default: Postgrator } = await import('postgrator')
    const client = await oneConnection(await openPool())
    const migrationPattern = join(await folderWith({ '001.do.sql': SCRIPT }), '*')
    await new Postgrator({
      driver: 'pg',
      migrationPattern,
      currentSchema: 'public',
      execQuery: text => client.query(text),
    }).migrate()
  },
}

await TOOLS[tool]()
process.exit(0)
