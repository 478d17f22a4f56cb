/** The driver's own two pools, against `db.primary.pool` and `db.replica.pool`. */
import mysql from 'mysql2'
import type { Connection } from 'mysql2/promise'
import pg from 'pg'
import { tidemark as onMysql } from '../../src/engines/mysql/index.ts'
import { tidemark as onPostgres, type Tidemark } from '../../src/engines/postgres/index.ts'
import { type Engine, LONG_TIMEOUT_MS, type Pool, type Query, type Rows, type Stack, type Target } from './stack.ts'

export interface DriverPool extends Pool {
  end(): Promise<unknown>
}

interface Calls extends Pick<DriverPool, 'query' | 'end'> {
  connect(): Promise<{ readonly query: Query; release(): void }>
}

const READ_ONLY = 'START TRANSACTION READ ONLY'

export const DRIVER_POOLS: Stack = {
  name: "the driver's pools",
  keepsRouting: true,
  finishesAtShutdown: { postgres: 'transactions', mysql: 'statements' },

  async open(target, options) {
    const { engine, primary, replica, size } = target
    const db = options && (await openDatabase(target, { primary, replicas: replica, ...options }))
    const writer = db ? wrap(engine, db.primary.pool) : plainPool(engine, primary, size)
    const reader = db ? wrap(engine, db.replica.pool, READ_ONLY) : plainPool(engine, replica, size, READ_ONLY)

    return { writer, reader, db, end: () => writer.end().then(reader.end) }
  },
}

export function openDatabase({ engine, size }: Target, options: { pool?: object; [name: string]: unknown }): Promise<Tidemark> {
  const open = (engine === 'mysql' ? onMysql : onPostgres) as typeof onPostgres
  return open({ ...options, pool: { ...poolOptions(engine, size), ...options.pool } })
}

export function plainPool(engine: Engine, url: string, size: number, begin?: string): DriverPool {
  const options = poolOptions(engine, size)
  const pool =
    engine === 'mysql' ? mysql.createPool({ uri: url, ...options }) : new pg.Pool({ connectionString: url, ...options })
  return wrap(engine, pool, begin)
}

function poolOptions(engine: Engine, size: number): object {
  return engine === 'mysql' ? { connectionLimit: size, connectTimeout: LONG_TIMEOUT_MS } : { max: size }
}

export function wrap(engine: Engine, pool: unknown, begin = 'BEGIN'): DriverPool {
  const { query, connect, end } = engine === 'mysql' ? mysqlCalls(pool as mysql.Pool) : postgresCalls(pool as pg.Pool)

  async function transaction(work: (query: Query) => Promise<unknown>) {
    const client = await connect()
    try {
      await client.query(begin)
      await work(client.query)
      await client.query('COMMIT')
    } catch (error) {
      await client.query('ROLLBACK').catch(() => {})
      throw error
    } finally {
      client.release()
    }
  }
  return { query, transaction, end }
}

function postgresCalls(pool: pg.Pool): Calls {
  const on = (target: pg.Pool | pg.PoolClient) => async (sql: string) => (await target.query(sql)).rows
  const connect = () => pool.connect().then(client => ({ query: on(client), release: () => client.release() }))

  pool.on('error', () => {})
  return { query: on(pool), connect, end: () => pool.end() }
}

function mysqlCalls(callbacks: mysql.Pool): Calls {
  const pool = callbacks.promise()
  const on = (target: Connection) => async (sql: string) => (await target.query(sql))[0] as Rows
  const connect = () => pool.getConnection().then(client => ({ query: on(client), release: () => client.release() }))

  return { query: on(pool), connect, end: () => pool.end() }
}
