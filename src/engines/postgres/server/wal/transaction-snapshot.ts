/** Tells from snapshots which transactions have ended. The ids are those of the log: they have 32 bits, and wrap around. */

export interface Snapshot {
  /** No transaction from this id on has ended. */
  readonly xmax: number
  /** The open transactions below `xmax`. Subtransactions are never listed. */
  readonly running: ReadonlySet<number>
}

/** The greatest number of ids that are listed one by one. */
const MAX_IDS = 50_000

/** Parses `xmin:xmax:xid,xid,…`, the text of `pg_current_snapshot()`. */
export function parseSnapshot(text: string): Snapshot {
  const [, xmax = '', running = ''] = text.split(':')
  const short = (xid: string) => Number(BigInt.asUintN(32, BigInt(xid)))
  return { xmax: short(xmax), running: new Set(running === '' ? [] : running.split(',').map(short)) }
}

/** The ids from `first` up to, but not including, `end`. `undefined`: there are too many, or `end` comes before `first`. */
export function idsFrom(first: number, end: number): number[] | undefined {
  const length = (end - first) | 0
  return length < 0 || length > MAX_IDS ? undefined : Array.from({ length }, (_, index) => (first + index) >>> 0)
}

/**
 * The transactions that have ended between two snapshots. A subtransaction is among them as soon as `xmax` has passed it, and its
 * parent follows when it really ends. `undefined`: there are too many.
 */
export function endedBetween(before: Snapshot, after: Snapshot): number[] | undefined {
  const passed = idsFrom(before.xmax, after.xmax)
  return passed && [...before.running, ...passed].filter(xid => !after.running.has(xid))
}

/** Removes the transactions that have ended by the snapshot, and returns their number. */
export function dropEnded(transactions: Set<number>, { xmax, running }: Snapshot): number {
  const { size } = transactions
  for (const xid of transactions) if (((xid - xmax) | 0) < 0 && !running.has(xid)) transactions.delete(xid)
  return size - transactions.size
}
