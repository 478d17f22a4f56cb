// Prisma and MikroORM on MySQL or MariaDB.
import { type EntitySchema, MikroORM } from '@mikro-orm/mysql'
import { PrismaMariaDb } from '@prisma/adapter-mariadb'
import { MysqlDialect } from 'kysely'
import { asDriver, asPrismaPool, type Tidemark } from 'tidemark/mysql'
import { readYourWrites } from 'tidemark/prisma'
import { PrismaClient } from './generated/client.js'

export function prismaOn(db: Tidemark) {
  const adapter = new PrismaMariaDb(asPrismaPool(db.pool))
  const prisma = new PrismaClient({ adapter }).$extends(readYourWrites(db))
  return prisma
}

export async function mikroOrmOn(db: Tidemark, entities: EntitySchema[]) {
  const pool = asDriver(db.pool).createPool({ dateStrings: true, supportBigNumbers: true, timezone: 'Z' })
  const orm = await MikroORM.init({ dbName: 'app', entities, driverOptions: new MysqlDialect({ pool }) })
  return orm
}
