/** For tests of scripts that check out a client for each statement, on either engine. */
import { once } from 'node:events'
import { createServer, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import type { Pool as MysqlPool } from 'mysql2'
import type pg from 'pg'
import { onTestFinished } from 'vitest'
import { Tidemark as Mysql } from '../../src/engines/mysql/index.ts'
import { Tidemark as Postgres } from '../../src/engines/postgres/index.ts'
import type { Servers } from '../orm/servers.ts'

export type Row = Record<string, unknown>

/** With the default guarantee, and closed after the test. */
export function openOn({ engine, login, options }: Servers, more: object = {}, size?: number): Postgres {
  const pool = size && { pool: engine === 'postgres' ? { max: size } : { connectionLimit: size } }
  const config = {
    primary: { config: login() },
    ...options({ guarantee: 'latest', waitForCatalog: undefined } as never),
    ...pool,
    ...more,
  }
  const given = Object.fromEntries(Object.entries(config).filter(([, value]) => value !== undefined))
  const db = (engine === 'postgres' ? Postgres : Mysql).open(given as never)
  onTestFinished(() => db.close())
  return db as Postgres
}

/** Sends the texts on one checked-out client, and resolves to the rows of the last. */
export async function inCheckout(pool: unknown, ...texts: string[]): Promise<Row[]> {
  const isMysql = 'getConnection' in (pool as object)
  const client = await (isMysql ? (pool as MysqlPool).promise().getConnection() : (pool as pg.Pool).connect())
  try {
    let rows: unknown
    for (const text of texts) {
      const result = await (client as pg.PoolClient).query(text)
      rows = isMysql ? (result as unknown as unknown[])[0] : result.rows
    }
    return Array.isArray(rows) ? rows : []
  } finally {
    client.release()
  }
}

/** Returns a function that runs `handler` in an HTTP request of its own, and resolves to its result. */
export async function startRequests() {
  const handlers = new Map<string, (response: ServerResponse) => Promise<unknown>>()
  const server = createServer((request, response) => void handlers.get(request.url!)!(response).finally(() => response.end()))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close().closeAllConnections())

  return async <T>(handler: (response: ServerResponse) => Promise<T>): Promise<T> => {
    const path = `/${handlers.size}`
    const { promise, resolve, reject } = Promise.withResolvers<T>()
    handlers.set(path, response => handler(response).then(resolve, reject))

    const answered = fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}${path}`).catch(() => {})
    return (await Promise.all([promise, answered]))[0]
  }
}
