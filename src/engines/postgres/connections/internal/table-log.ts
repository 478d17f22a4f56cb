/**
 * Reads from the primary's log which tables each transaction has changed, for the option `latestByTable`.
 * `core/latest/table-marks.ts` decides what follows from that.
 *
 * **The danger is a change of the schema**, by anybody. After it a file may belong to another table, and a view may read
 * other tables. A read would then wait for the wrong marks. So such a commit is reported as `isSchemaChanged`, and both
 * the files here and the tables of statements (`onSchemaChange`) are learnt again. Three races remain:
 *
 * - A commit is in the log before others can see it. A catalog that is read in between is still the old one. So the
 *   schema counts as changing until a snapshot shows that the transaction has ended.
 * - A transaction that was open when the reading began may have logged its commit before. So its end counts as a change of
 *   the schema, too.
 * - A file is looked up after the log was read, and may have been renamed in between. So the name counts only when the
 *   log has been read again, up to the moment of the look-up.
 */
import type { LogAnswer, LogRequest } from '../../../../core/execution/engine.js'
import type { LogRecord } from '../../../../core/execution/log-part.js'
import type { Observation } from '../../../../core/position/timeline.js'
import type { Clock } from '../../../../core/support/clock.js'
import { endOfLastRecord, formatLsn, parseLsn } from '../../server/lsn.js'
import { observationOf, type PositionRow } from '../../server/position-query.js'
import { FILES_QUERY, type FileRow, TableFiles } from '../../server/table-files.js'
import { CHANGES, MAY_READ_LOG } from '../../server/table-log-grants.js'
import type { OwnLease } from '../application/lease.js'
import { runInternalQuery } from './latest-query.js'

/** Whether a table may be stored otherwise than as a heap. Its changes need not be in the log in a form that is known here. */
const HAS_OTHER_STORAGE = `EXISTS (SELECT FROM pg_catalog.pg_am
  WHERE amtype OPERATOR(pg_catalog.=) 't' AND amname OPERATOR(pg_catalog.<>) 'heap')`
/** `age` counts from the next transaction id, and uses none up. */
const BEGINNING = `${MAY_READ_LOG} AS may_read, ${HAS_OTHER_STORAGE} AS has_other_storage, pg_catalog.age('3'::pg_catalog.xid) AS age`

interface BeginningRow extends PositionRow {
  readonly may_read: boolean
  readonly has_other_storage: boolean
  readonly age: number
}

interface ChangesRow extends PositionRow {
  readonly has_other_storage: boolean
  readonly read_to: string
  readonly records: string | null
}

/** A part of the log, as the function of `table-log-grants.ts` gives it: each line is split into its words. */
interface Lines {
  readonly seen: Observation
  readonly to: bigint
  readonly lines: readonly (readonly string[])[]
}

/** The greatest number of transactions and subtransactions that may be open when the reading begins. */
const MAX_OPEN = 50_000

export class TableLog {
  readonly #clock: Clock
  readonly #onSchemaChange: () => void
  readonly #files = new TableFiles()
  /** Transactions that have logged a change of the schema, and that others may not see yet. */
  readonly #changing = new Set<number>()
  /** Transactions that were open when the reading began, and that have not ended. */
  #older = new Set<number>()

  constructor(clock: Clock, onSchemaChange: () => void) {
    this.#clock = clock
    this.#onSchemaChange = onSchemaChange
  }

  /** See `Engine.readLog`. */
  read(lease: OwnLease, { from, isFirst, answer }: LogRequest): Promise<LogAnswer> {
    const snapshot = parseSnapshot(answer.ended!)
    return isFirst ? this.#begin(lease, from, snapshot) : this.#goOn(lease, from, snapshot)
  }

  /**
   * Reads nothing yet, and reports every transaction that may have logged something before `from`. A snapshot does not
   * list those from its `xmax` on. So the next id is asked for, too.
   */
  async #begin(lease: OwnLease, from: bigint, { xmax, running }: Snapshot): Promise<LogAnswer> {
    const { row, seen } = await this.#query<BeginningRow>(lease, 'tidemark_log_begin', BEGINNING, '')
    if (!row.may_read)
      throw new Error('the user lacks the privilege: on the primary, run the SQL that `npx --no tidemark grants --tables` prints')
    if (row.has_other_storage) throw new Error(OTHER_STORAGE)
    const unlisted = (3 + Number(row.age) - xmax) | 0
    if (unlisted < 0 || unlisted > MAX_OPEN) throw new Error('too many transactions are open')
    this.#older = new Set([...running, ...Array.from({ length: unlisted }, (_, index) => (xmax + index) >>> 0)])
    this.#changing.clear()
    this.#forgetSchema()
    return { seen, to: from, records: [...this.#older].map(xid => ({ kind: 'change', transaction: String(xid) })) }
  }

  async #goOn(lease: OwnLease, from: bigint, snapshot: Snapshot): Promise<LogAnswer> {
    let part = await this.#lines(lease, from)
    const files = part.lines.flatMap(([kind, , file]) => (kind === 'change' && file !== '?' ? [file!] : []))
    const missing = [...new Set(files)].filter(file => !this.#files.has(file))
    let found: readonly FileRow[] = []
    if (missing.length > 0) {
      found = await runInternalQuery<FileRow>(lease, 'tidemark_files', FILES_QUERY, [missing.join(',')])
      part = await this.#lines(lease, from)
      if (found.every(({ at }) => endOfLastRecord(parseLsn(at), lease.identity) <= part.to)) this.#files.learn(found)
    }

    const records = part.lines.flatMap(words => this.#recordsOf(words))
    // From the next part on they count in any case. If a file was renamed, that part or a later one tells.
    this.#files.learn(found)
    const isSchemaChanged = this.#changing.size + dropEnded(this.#older, snapshot) > 0
    dropEnded(this.#changing, snapshot)
    if (isSchemaChanged) this.#forgetSchema()
    return { seen: part.seen, to: part.to, records, isSchemaChanged }
  }

  #recordsOf([kind, transaction = '', ...rest]: readonly string[]): LogRecord[] {
    if (kind === 'change') return [{ kind, transaction, tables: this.#files.tablesOf(rest[0]!) }]
    const [end = '', flags = '', ...subtransactions] = rest
    if ((kind !== 'commit' && kind !== 'abort') || !/^\d+$/.test(transaction)) throw new Error('a record was not understood')
    if (kind === 'commit' && flags.includes('s')) this.#changing.add(Number(transaction))
    const ended: LogRecord = { kind, transaction, subtransactions, end: parseLsn(end) }
    // It may have been prepared long ago, even on another server.
    return flags.includes('p') ? [{ kind: 'change', transaction }, ended] : [ended]
  }

  #forgetSchema(): void {
    this.#files.forget()
    this.#onSchemaChange()
  }

  async #lines(lease: OwnLease, from: bigint): Promise<Lines> {
    const columns = `c.read_to::text, c.records, ${HAS_OTHER_STORAGE} AS has_other_storage`
    const { row, seen } = await this.#query<ChangesRow>(lease, 'tidemark_log', columns, `, ${CHANGES}($1) c`, [formatLsn(from)])
    if (row.has_other_storage) throw new Error(OTHER_STORAGE)
    return { seen, to: parseLsn(row.read_to), lines: row.records?.split('\n').map(line => line.split(' ')) ?? [] }
  }

  /** Asks for `columns`, and in the same statement which server answers: through a pooler it may be another one by now. */
  async #query<R extends PositionRow>(lease: OwnLease, name: string, columns: string, from: string, values?: readonly string[]) {
    const sentAt = this.#clock.now()
    const [row] = await runInternalQuery<R>(
      lease,
      name,
      `SELECT q.*, ${columns} FROM (${lease.internalQueries.position.text}) q${from}`,
      values,
    )
    return { row: row!, seen: observationOf(row!, lease.identity, sentAt, this.#clock.now()) }
  }
}

const OTHER_STORAGE = 'the database has a table access method other than heap'

/** A snapshot, with the 32-bit transaction ids of the log. */
interface Snapshot {
  /** No transaction from this id on has ended. */
  readonly xmax: number
  readonly running: ReadonlySet<number>
}

/** Parses `xmin:xmax:xid,xid,…`, the text of `pg_current_snapshot()`. */
function parseSnapshot(text: string): Snapshot {
  const [, xmax = '', running = ''] = text.split(':')
  const short = (xid: string) => Number(BigInt.asUintN(32, BigInt(xid)))
  return { xmax: short(xmax), running: new Set(running === '' ? [] : running.split(',').map(short)) }
}

/** Removes the transactions that have ended by the snapshot, and returns their number. Ids wrap around at 2^32. */
function dropEnded(transactions: Set<number>, { xmax, running }: Snapshot): number {
  const { size } = transactions
  for (const xid of transactions) if (((xid - xmax) | 0) < 0 && !running.has(xid)) transactions.delete(xid)
  return size - transactions.size
}
