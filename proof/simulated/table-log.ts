/** Tells which tables the commits in a simulated log have changed. */
import type { LogPart, LogRecord } from '../../src/core/engine/log-part.ts'
import type { Wal, WalRecord } from './wal.ts'

/** The table of a key: its text before the first `/`. A key without one is a table of its own. */
export function tableOf(key: string): string {
  return key.split('/', 1)[0]!
}

/** The name of the transaction whose commit ends at `end`, or of one of its subtransactions. */
export function transactionAt(end: bigint, subtransaction = 0): string {
  return `${end}.${subtransaction}`
}

/** The log from `from` on. As with `pg_walinspect`, only the part that is on disk (`flushed`) can be read. */
export function logFrom(wal: Wal, from: bigint, flushed: number): LogPart {
  const part = wal.records.slice(wal.countUpTo(Number(from - wal.geometry.origin)), wal.countUpTo(flushed))
  const last = part.at(-1)
  return { records: part.flatMap(record => recordsOf(record, wal.lsn(record.end))), to: last ? wal.lsn(last.end) : from }
}

/** Each change after a transaction's first one counts as made after a savepoint, so in a subtransaction. */
function recordsOf({ versions }: WalRecord, end: bigint): LogRecord[] {
  const changes = versions.map(({ key }, index) => ({
    kind: 'change' as const,
    transaction: transactionAt(end, index),
    tables: [tableOf(key)],
  }))
  const [transaction, ...subtransactions] = changes.map(change => change.transaction)
  return transaction === undefined ? [] : [...changes, { kind: 'commit', transaction, subtransactions, end }]
}
