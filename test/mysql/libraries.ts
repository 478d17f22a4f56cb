/** Five libraries on `db.pool`, each set up as docs/mysql.md shows. */
import { eq } from 'drizzle-orm'
import { int, mysqlTable, varchar } from 'drizzle-orm/mysql-core'
import { drizzle } from 'drizzle-orm/mysql2'
import knex from 'knex'
import { type Generated, Kysely, MysqlDialect } from 'kysely'
import type { Pool } from 'mysql2'
import { DataTypes, QueryTypes, Sequelize } from 'sequelize'
import { DataSource, EntitySchema } from 'typeorm'
import { asDriver } from '../../src/engines/mysql/index.js'
import { WHERE } from './labelled-cluster.js'

export interface Library {
  add(title: string): Promise<unknown>
  /** With `fails`, the transaction is rolled back. */
  addInTransaction(title: string, fails?: boolean): Promise<unknown>
  find(title: string): Promise<readonly unknown[]>
  /** Each of these resolves to the rows of the table `here`. */
  readonly places: Record<string, () => Promise<unknown>>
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
    const orm = drizzle(pool)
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
      close: () => orm.destroy(),
    }
  },

  Knex(pool) {
    // Knex's types take no pool of mysql2, whoever has made it.
    const orm = knex({ client: 'mysql2', connectionPool: pool as never })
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
      close: () => orm.destroy(),
    }
  },

  Sequelize(pool) {
    const orm = new Sequelize({
      dialect: 'mysql',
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
      close: () => orm.close(),
    }
  },
}
