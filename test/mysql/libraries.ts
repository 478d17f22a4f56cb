/** Five libraries on `db.pool`, each set up as docs/recipes/mysql.md shows. */
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { eq, sql } from 'drizzle-orm'
import { int, mysqlTable, varchar } from 'drizzle-orm/mysql-core'
import { drizzle } from 'drizzle-orm/mysql2'
import { migrate } from 'drizzle-orm/mysql2/migrator'
import knex from 'knex'
import { type Generated, Kysely, MysqlDialect } from 'kysely'
import { Migrator } from 'kysely/migration'
import type { Pool } from 'mysql2'
import { DataTypes, QueryTypes, Sequelize } from 'sequelize'
import { DataSource, EntitySchema } from 'typeorm'
import { asDriver } from '../../src/engines/mysql/index.ts'
import { WHERE } from './labelled-cluster.ts'

export interface Library {
  add(title: string): Promise<unknown>
  /** With `fails`, the transaction is rolled back. */
  addInTransaction(title: string, fails?: boolean): Promise<unknown>
  find(title: string): Promise<readonly unknown[]>
  /** Each of these resolves to the rows of the table `here`. */
  readonly places: Record<string, () => Promise<unknown>>
  /** Adds the column `note` to a table that has only `id`, and resolves to the columns that the library then finds. */
  migrate(table: string): Promise<string[]>
  close(): Promise<unknown>
}

const failIf = (fails: boolean | undefined) => (fails ? Promise.reject(new Error('given up')) : undefined)

async function all(rows: AsyncIterable<unknown>): Promise<unknown[]> {
  const found = []
  for await (const row of rows) found.push(row)
  return found
}

export const LIBRARIES: Record<string, (pool: Pool, flavor: 'mysql' | 'mariadb') => Library | Promise<Library>> = {
  Drizzle(pool) {
    const photos = mysqlTable('photos', { id: int().primaryKey().autoincrement(), title: varchar({ length: 80 }) })
    const here = mysqlTable('here', { node: varchar({ length: 9 }) })
    const orm = drizzle({ client: pool })
    return {
      add: async title => orm.insert(photos).values({ title }),
      addInTransaction: (title, fails) =>
        orm.transaction(async tx => {
          await tx.transaction(async nested => nested.insert(photos).values({ title }))
          await failIf(fails)
        }),
      find: async title => orm.select().from(photos).where(eq(photos.title, title)),
      places: {
        read: async () => orm.select().from(here),
        stream: () => all(orm.select().from(here).iterator()),
        readOnly: () =>
          orm.transaction(async tx => tx.select().from(here), { accessMode: 'read only', isolationLevel: 'read committed' }),
      },
      async migrate(table) {
        const migrationsFolder = await mkdtemp(join(tmpdir(), 'drizzle-'))
        await mkdir(join(migrationsFolder, 'meta'))
        await writeFile(join(migrationsFolder, 'meta/_journal.json'), JSON.stringify({ entries: [{ tag: 'note', when: 1 }] }))
        await writeFile(join(migrationsFolder, 'note.sql'), `ALTER TABLE ${table} ADD note text`)
        await migrate(orm, { migrationsFolder }).finally(() => rm(migrationsFolder, { recursive: true }))
        const [columns] = await orm.execute(sql`SHOW COLUMNS FROM ${sql.identifier(table)}`)
        return (columns as unknown as { Field: string }[]).map(({ Field }) => Field)
      },
      close: async () => {},
    }
  },

  Kysely(pool) {
    type Tables = { photos: { id: Generated<number>; title: string }; here: { node: string } }
    const orm = new Kysely<Tables>({ dialect: new MysqlDialect({ pool }) })
    const here = (on: Kysely<Tables>) => on.selectFrom('here').selectAll()
    return {
      add: title => orm.insertInto('photos').values({ title }).execute(),
      addInTransaction: (title, fails) =>
        orm.transaction().execute(async tx => {
          await tx.insertInto('photos').values({ title }).execute()
          await failIf(fails)
        }),
      find: title => orm.selectFrom('photos').selectAll().where('title', '=', title).execute(),
      places: {
        read: () => here(orm).execute(),
        stream: () => all(here(orm).stream()),
        readOnly: () =>
          orm
            .transaction()
            .setAccessMode('read only')
            .execute(tx => here(tx).execute()),
      },
      async migrate(table) {
        const up = (on: Kysely<unknown>) => on.schema.alterTable(table).addColumn('note', 'text').execute()
        const { error } = await new Migrator({
          db: orm,
          provider: { getMigrations: async () => ({ note: { up } }) },
        }).migrateToLatest()
        if (error !== undefined) throw error
        return (await orm.introspection.getTables()).find(({ name }) => name === table)!.columns.map(({ name }) => name)
      },
      close: () => orm.destroy(),
    }
  },

  Knex(pool) {
    // Knex's types take no pool of mysql2, whoever has made it.
    const orm = knex({ client: 'mysql2', connectionPool: pool as never })
    orm.client.connectionSettings.database = 'app'
    return {
      add: async title => orm('photos').insert({ title }),
      addInTransaction: (title, fails) =>
        orm.transaction(async tx => {
          await tx('photos').insert({ title })
          await failIf(fails)
        }),
      find: async title => orm('photos').where({ title }),
      places: {
        read: async () => orm('here'),
        stream: () => all(orm('here').stream()),
        readOnly: () => orm.transaction(async tx => tx('here'), { readOnly: true }),
      },
      async migrate(table) {
        const up = (on: typeof orm) => on.schema.alterTable(table, changed => changed.text('note'))
        const getMigration = async () => ({ up, down: async () => {} })
        await orm.migrate.latest({
          migrationSource: { getMigrations: async () => ['note'], getMigrationName: String, getMigration },
        })
        return Object.keys(await orm(table).columnInfo())
      },
      close: () => orm.destroy(),
    }
  },

  async TypeORM(pool, type) {
    const Photo = new EntitySchema<{ id: number; title: string }>({
      name: 'photos',
      columns: { id: { type: 'int', primary: true, generated: true }, title: { type: 'varchar' } },
    })
    const orm = await new DataSource({ type, database: 'app', driver: asDriver(pool), entities: [Photo] }).initialize()
    return {
      add: title => orm.manager.save(Photo, { title }),
      addInTransaction: (title, fails) =>
        orm.transaction('READ COMMITTED', async tx => {
          await tx.insert(Photo, { title })
          await failIf(fails)
        }),
      find: title => orm.manager.findBy(Photo, { title }),
      places: {
        read: () => orm.query(WHERE),
        stream: async () => all(await orm.createQueryBuilder().select('node').from('here', 'here').stream()),
      },
      async migrate(name) {
        const entities = [
          new EntitySchema({ name, columns: { id: { type: 'int', primary: true }, note: { type: 'text', nullable: true } } }),
        ]
        const changed = await new DataSource({
          type,
          database: 'app',
          driver: asDriver(pool),
          entities,
          synchronize: true,
        }).initialize()
        const runner = changed.createQueryRunner()
        const table = await runner.getTable(name).finally(() => runner.release().then(() => changed.destroy()))
        return table!.columns.map(column => column.name)
      },
      close: () => orm.destroy(),
    }
  },

  Sequelize(pool) {
    const orm = new Sequelize({
      dialect: 'mysql',
      database: 'app',
      dialectModule: asDriver(pool),
      pool: { maxUses: 1 },
      ...{ keepDefaultTimezone: true },
      logging: false,
    })
    const Photo = orm.define('photos', { title: DataTypes.STRING }, { timestamps: false })
    return {
      add: title => Photo.create({ title }),
      addInTransaction: (title, fails) =>
        orm.transaction(async transaction => {
          await Photo.create({ title }, { transaction })
          await failIf(fails)
        }),
      find: title => Photo.findAll({ where: { title } }),
      places: { read: () => orm.query(WHERE, { type: QueryTypes.SELECT }) },
      async migrate(tableName) {
        await orm.define(tableName, { note: DataTypes.TEXT }, { tableName, timestamps: false }).sync({ alter: true })
        return Object.keys(await orm.getQueryInterface().describeTable(tableName))
      },
      close: () => orm.close(),
    }
  },
}
