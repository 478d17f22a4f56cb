import { drizzle } from 'drizzle-orm/node-postgres'
import type { Tidemark } from 'tidemark/postgres'

export const ormOn = (db: Tidemark) => drizzle({ client: db.pool })
