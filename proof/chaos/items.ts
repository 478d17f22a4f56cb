/** The items of the application, and the ways to read and write them. */
import type { ReadValue } from '../../src/testing/history/record.ts'
import { promisePool, rowsOf, type ToolDatabase, type ToolSession } from '../../src/verify/engines/tool-engine.ts'
import type { Dialect } from './dialects.ts'
import type { Way, Write } from './protocol.ts'

/** The time-out of a statement, or of all statements of a transaction before its COMMIT. */
export const TIMEOUT_MS = 2_000

/** Sends one statement, and resolves to the driver's result. */
export type Send = (sql: string, values: unknown[]) => Promise<unknown>

/** Where the statements of one request go. */
export interface Sender {
  readonly send: Send
  /** With `readOnly`, all statements of `work` see one snapshot. */
  transaction<T>(work: (send: Send) => Promise<T>, readOnly: boolean): Promise<T>
}

export function sessionSender(db: ToolDatabase, session: ToolSession, way: Way): Sender {
  const options = { timeoutMs: TIMEOUT_MS }
  return {
    send: (sql, values) => (way === 'pool' ? promisePool(db).query(sql, values) : session.query(sql, values, options)),
    transaction: (work, readOnly) =>
      session.transaction(
        transaction => work((sql, values) => transaction.query(sql, values)),
        readOnly ? { ...options, readOnly, isolationLevel: 'repeatable read' } : options,
      ),
  }
}

/** Reads several items by one statement. */
export async function readAtOnce(send: Send, { read }: Dialect, keys: readonly string[]): Promise<ReadValue[]> {
  const rows = rowsOf<{ key: string; value: string | null }>(await send(read, [keys]))
  return keys.map(key => [key, rows.find(row => row.key === key)?.value ?? null])
}

/** Reads several items in one snapshot: by one statement, or in one transaction. */
export function readAll(sender: Sender, dialect: Dialect, keys: readonly string[], way: Way): Promise<ReadValue[]> {
  if (way !== 'transaction') return readAtOnce(sender.send, dialect, keys)
  return sender.transaction(async send => {
    const values: ReadValue[] = []
    for (const key of keys) values.push(...(await readAtOnce(send, dialect, [key])))
    return values
  }, true)
}

/**
 * Writes items, and returns the replaced values, or `undefined` if the answers do not have them. Several writes are one
 * transaction. It writes in the order of the keys, to avoid deadlocks.
 *
 * A replaced value does not count as a read. It could show the author that an earlier write was lost, but a transaction on the
 * primary does not report losses. The next single read does.
 */
export function writeAll(sender: Sender, dialect: Dialect, writes: readonly Write[], way: Way) {
  const sql = way === 'session' ? dialect.write : dialect.plainWrite
  const work = async (send: Send) => {
    const replaced: (string | null)[] = []
    for (const write of writes) {
      for (const { prev } of rowsOf<{ prev: string | null }>(await send(sql, [...write]))) replaced.push(prev)
    }
    return replaced.length === 0 ? undefined : replaced
  }
  return writes.length > 1 || way === 'transaction' ? sender.transaction(work, false) : work(sender.send)
}
