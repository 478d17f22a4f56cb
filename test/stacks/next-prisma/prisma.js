import { PrismaMariaDb } from '@prisma/adapter-mariadb'
import { asPrismaPool } from 'tidemark/mysql'
import { readYourWrites } from 'tidemark/prisma'
import { db } from './db'
import { PrismaClient } from './generated/client'

export const prisma = new PrismaClient({ adapter: new PrismaMariaDb(asPrismaPool(db.pool)) }).$extends(readYourWrites(db))
