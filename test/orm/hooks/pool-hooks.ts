/** The driver's pool without an ORM. `db.pool` takes its place. */
import type { EventEmitter } from 'node:events'
import mysql from 'mysql2'
import pg from 'pg'
import { tidemark as openMysql } from '../../../src/engines/mysql/index.ts'
import { tidemark as openPostgres } from '../../../src/engines/postgres/index.ts'
import { query } from '../../../src/orm/attach/attachment.ts'
import type { AttachedDatabase } from '../../../src/orm/attach/contract/options.ts'
import type { Connection } from '../../../src/orm/attach/contract/orm-engine.ts'
import type { Servers } from '../servers.ts'
import type { HookTable, Use } from './hook-table.ts'

interface App {
  pool: Connection & EventEmitter & { end(done: () => void): void }
}

export function poolHooks({ engine, login }: Servers): HookTable<App> {
  const isPostgres = engine === 'postgres'
  const event = isPostgres ? 'connect' : 'connection'
  const close = ({ pool }: App) => new Promise<void>(resolve => pool.end(resolve))

  return {
    hooks: [{ name: `event ${event}`, after: 'sets up', habits: true, add: ({ pool }, use: Use) => pool.on(event, use) }],
    create: () => ({ pool: (isPostgres ? new pg.Pool(login()) : mysql.createPool(login())) as App['pool'] }),
    async attach(app, options) {
      await close(app)
      const db = await (isPostgres ? openPostgres : openMysql)({ primary: { config: login() }, ...options } as never)
      app.pool = db.pool as App['pool']
      return db as unknown as AttachedDatabase
    },
    query: ({ pool }, text) => query(pool, text),
    close,
  }
}
