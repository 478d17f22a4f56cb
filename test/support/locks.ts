/** Keeps statements in flight on the primary, behind a table lock. */
import { createConnection } from 'mysql2/promise'
import pg from 'pg'
import type { Cluster } from '../../src/testing/index.ts'
import { until } from './until.ts'

interface Servers {
  readonly cluster: Cluster
  /** Default: PostgreSQL. */
  readonly engine?: 'postgres' | 'mysql'
}

/** Locks `table` on the primary. Resolves to a function that ends the lock, and may be called after a restart. */
export async function lock({ cluster, engine }: Servers, table: string): Promise<() => Promise<unknown>> {
  const url = cluster.url('primary', { direct: true })

  if (engine === 'mysql') {
    const connection = await createConnection(url)
    connection.on('error', () => {})
    await connection.query(`LOCK TABLES ${table} WRITE`)
    return () => connection.end().catch(() => {})
  }

  const client = new pg.Client(url).on('error', () => {})
  await client.connect()
  await client.query(`BEGIN; LOCK ${table}`)
  return () => client.end()
}

/** Resolves to the ids of the connections whose statement waits for a lock, once each of `statements` does. */
export async function untilBlocked(servers: Servers, statements: readonly string[]): Promise<unknown[]> {
  let ids: unknown[] = []
  const areBlocked = async () => {
    ids = await blockedIds(servers, statements)
    return !ids.includes(undefined)
  }
  await until(areBlocked, 'the statements wait for the lock')
  return ids
}

export function untilNoneBlocked(servers: Servers, statements: readonly string[]): Promise<void> {
  const haveEnded = async () => (await blockedIds(servers, statements)).every(id => id === undefined)
  return until(haveEnded, 'the statements have ended on the server')
}

async function blockedIds({ cluster, engine }: Servers, statements: readonly string[]): Promise<unknown[]> {
  const waiting =
    engine === 'mysql'
      ? "SELECT id AS id, info AS text FROM information_schema.processlist WHERE state LIKE 'Waiting for table%'"
      : "SELECT pid AS id, query AS text FROM pg_stat_activity WHERE wait_event_type = 'Lock'"

  const rows = await cluster.query('primary', waiting)
  return statements.map(sql => rows.find(({ text }) => String(text).includes(sql))?.id)
}
