import { Session } from '../../modes/sessions/session/session.ts'
import { type KeyValueSql, promisePool, rowsOf, type ToolDatabase, type ToolSession } from '../engines/tool-engine.ts'
import type { Client, Seen, Written } from '../path.ts'

interface Row {
  readonly value: string
  readonly prev: string | null
}

/** How a test client sends its statements, for example in transactions. After a read, `session` has the read's outcome. */
export interface Way {
  query(sql: string, values: unknown[], options: { readonly cache: string } | undefined): Promise<unknown>
  readonly session: ToolSession
}

export function bySession(session: ToolSession): Way {
  return { session, query: (sql, values, options) => session.query(sql, values, options) }
}

/** Uses `db.pool` within `session.run`, as an ORM does. */
export function byPool(session: ToolSession, db: ToolDatabase): Way {
  return { session, query: (sql, values) => session.run(() => promisePool(db).query(sql, values)) }
}

/** Sends each statement in a transaction of its own. With `readOnly`, the transaction may run on a replica. */
export function byTransaction(session: ToolSession, readOnly: boolean): Way {
  return { session, query: (sql, values) => session.transaction(tx => tx.query(sql, values), { readOnly }) }
}

/** A test client that uses `session.query`. With `cached`, the session cache may serve the client's own values. */
export function sessionClient(session: ToolSession, scratch: KeyValueSql, cached = false): Client {
  const way = bySession(session)
  return {
    write: (key, value) => writeBy(way, scratch, key, value, cached),
    read: key => readBy(way, scratch, key, cached),
  }
}

export async function writeBy(
  { query, session }: Way,
  scratch: KeyValueSql,
  key: string,
  value: string,
  cached = false,
): Promise<Written> {
  // Each write stands for a request of its own, whose value may be cached.
  if (cached && session instanceof Session) session.putOrigins.afterFirstWrite = undefined
  const [row] = rowsOf<Row>(await query(scratch.write, [key, value], cached ? { cache: key } : undefined))
  // A write that returns no row leaves nothing in the cache.
  if (cached && row === undefined) session.put(key, { value })
  return { prev: row?.prev, lacksEarlier: session.lastWrite?.lacksEarlier === true }
}

export async function readBy({ query, session }: Way, scratch: KeyValueSql, key: string, cached = false): Promise<Seen> {
  const [row] = rowsOf<Row>(await query(scratch.read, [key], cached ? { cache: key } : undefined))
  return { value: row?.value ?? null, outcome: session.lastOutcome! }
}
