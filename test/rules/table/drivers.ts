/** The same few calls on `pg` and on `mysql2`. */
import type * as mysql from 'mysql2'
import type pg from 'pg'
import Cursor from 'pg-cursor'
import type { Engine } from './servers.ts'

export type Row = Record<string, unknown>

export interface Client {
  /** The driver's own object. */
  readonly raw: unknown
  query(sql: string): Promise<Row[]>
  /** Reads all rows through a cursor or a stream. */
  stream(sql: string): Promise<Row[]>
  release(): void
}

export interface Driver {
  query(pool: unknown, sql: string): Promise<Row[]>
  checkOut(pool: unknown): Promise<Client>
  /** The rows in a result of the driver's promise API. */
  rowsIn(result: unknown): Row[]
}

const postgres: Driver = {
  query: (pool, sql) => (pool as pg.Pool).query(sql).then(postgres.rowsIn),
  rowsIn: result => (result as pg.QueryResult).rows,

  async checkOut(pool) {
    const client = await (pool as pg.Pool).connect()
    // As with a plain pool, a client that loses its connection emits an error, which would end the process.
    const ignore = () => {}
    client.on('error', ignore)

    return {
      raw: client,
      query: sql => client.query(sql).then(postgres.rowsIn),
      stream: sql => readCursor(client.query(new Cursor(sql))),
      release() {
        client.release()
        client.off('error', ignore)
      },
    }
  },
}

async function readCursor(cursor: Cursor): Promise<Row[]> {
  const rows: Row[] = []
  try {
    for (let batch = await cursor.read(100); batch.length > 0; batch = await cursor.read(100)) rows.push(...batch)
  } finally {
    await cursor.close()
  }
  return rows
}

const mysql2: Driver = {
  query: (pool, sql) => (pool as mysql.Pool).promise().query(sql).then(mysql2.rowsIn),

  rowsIn(result) {
    const [rows] = result as [unknown]
    return Array.isArray(rows) ? rows : []
  },

  async checkOut(pool) {
    const connection = await new Promise<mysql.PoolConnection>((resolve, reject) =>
      (pool as mysql.Pool).getConnection((error, lent) => (error ? reject(error) : resolve(lent))),
    )

    return {
      raw: connection,
      query: sql => connection.promise().query(sql).then(mysql2.rowsIn),
      stream: sql => connection.query(sql).stream().toArray(),
      release: () => connection.release(),
    }
  },
}

export const DRIVERS: Readonly<Record<Engine, Driver>> = { postgres, mysql: mysql2 }
