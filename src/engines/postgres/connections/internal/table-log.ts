/**
 * Reads from the primary's log which tables each transaction has changed.
 * `core/latest/table-marks.ts` decides what follows from that.
 *
 * **The danger is a change of the schema**, by anybody. After it a file may belong to another table, and a view may read
 * other tables. A read would then wait for the wrong marks. So a commit that has changed a catalog, in a way that is not known
 * to be harmless (`table-files.ts`), is reported as `isSchemaChanged`. Both the files here and the tables of statements
 * (`onSchemaChange`) are then learnt again. Three races remain:
 *
 * - A commit is in the log before others can see it. A catalog that is read in between is still the old one. So the
 *   schema counts as changing until a snapshot shows that the transaction has ended.
 * - A transaction that was open when the reading began may have logged its commit before. So its end counts as a change of
 *   the schema, too.
 * - A file is looked up after the log was read, and may have been renamed in between. So the name counts only when the
 *   log has been read on, up to the moment of the look-up.
 *
 * **An ACCESS EXCLUSIVE lock counts as a change of its table,** and the end of its transaction as a commit, even after a rollback. A replica
 * holds or awaits that lock until it has applied this end, so a read would wait there for as long as the replica lags.
 */
import type { LatestAnswer, LogAnswer, LogRequest } from '../../../../core/engine/engine.ts'
import { type LogRecord, LogUnavailable } from '../../../../core/engine/log-part.ts'
import type { Observation } from '../../../../core/position/timeline.ts'
import type { Clock } from '../../../../core/time/clock.ts'
import { CHANGES, HAS_OTHER_STORAGE, linesOf, MAY_READ_LOG } from '../../server/grants/table-log-grants.ts'
import { observationOf, type PositionRow } from '../../server/position-query.ts'
import { endOfLastRecord, formatLsn, parseLsn } from '../../server/wal/lsn.ts'
import { FILES_QUERY, type FileRow, isNameless, TableFiles } from '../../server/wal/table-files.ts'
import { dropEnded, endedBetween, idsFrom, parseSnapshot, type Snapshot } from '../../server/wal/transaction-snapshot.ts'
import type { OwnLease } from '../application/lease.ts'
import { runInternalQuery } from './latest-query.ts'
import { PART, type PartRow, partIn } from './log-query.ts'

/** `age` counts from the next transaction id, and uses none up. */
const BEGINNING = `${MAY_READ_LOG} AS may_read, ${HAS_OTHER_STORAGE} AS has_other_storage, pg_catalog.age('3'::pg_catalog.xid) AS age`
/** What any statement costs the server, besides the time that it can measure itself. Milliseconds. */
const STATEMENT_MS = 0.15

const NO_PRIVILEGE =
  'the user lacks the privilege: on the primary, a superuser must run the SQL that `npx --no tidemark grants --tables` prints'
const OTHER_STORAGE = 'the database has a table access method other than heap'

interface BeginningRow extends PositionRow {
  readonly may_read: boolean
  readonly has_other_storage: boolean
  readonly age: number
}

/** A part of the log, as the function of `table-log-grants.ts` gives it: each line is split into its words. */
interface Lines {
  readonly seen: Observation
  readonly to: bigint
  readonly decoded: number
  readonly busyMs: number
  readonly lines: readonly (readonly string[])[]
}

export class TableLog {
  readonly #clock: Clock
  readonly #onSchemaChange: () => void
  readonly #files = new TableFiles()
  /** Transactions that have logged a change of the schema, and that others may not see yet. */
  readonly #changing = new Set<number>()
  /** Transactions that were open when the reading began, and that have not ended. */
  #older = new Set<number>()
  /** Open transactions and subtransactions that have changed a catalog, or a file that is not known. */
  readonly #suspects = new Set<string>()
  /** Open transactions and subtransactions that have taken an ACCESS EXCLUSIVE lock. */
  readonly #lockers = new Set<string>()

  constructor(clock: Clock, onSchemaChange: () => void) {
    this.#clock = clock
    this.#onSchemaChange = onSchemaChange
  }

  /**
   * See `Engine.readLog`. It resolves to a `LogUnavailable`, because a rejection would close the connection, which position queries
   * share.
   */
  read(lease: OwnLease, { from, isFirst, answer, previous }: LogRequest): Promise<LogAnswer | LogUnavailable> {
    const snapshot = parseSnapshot(answer.ended!)
    return isFirst
      ? this.#begin(lease, from, snapshot)
      : this.#goOn(lease, from, answer, parseSnapshot(previous!.ended!), snapshot)
  }

  /**
   * Reads nothing yet, and reports every transaction that may have logged something before `from`. A snapshot does not
   * list those from its `xmax` on. So the next id is asked for, too.
   */
  async #begin(lease: OwnLease, from: bigint, { xmax, running }: Snapshot): Promise<LogAnswer | LogUnavailable> {
    const { row, seen } = await this.#query<BeginningRow>(lease, 'tidemark_log_begin', BEGINNING, '')
    if (!row.may_read) return new LogUnavailable(NO_PRIVILEGE)
    if (row.has_other_storage) return new LogUnavailable(OTHER_STORAGE)
    const unlisted = idsFrom(xmax, 3 + Number(row.age))
    if (unlisted === undefined) throw new Error('too many transactions are open')

    this.#older = new Set([...running, ...unlisted])
    this.#changing.clear()
    this.#suspects.clear()
    this.#lockers.clear()
    this.#forgetSchema()
    const records = [...this.#older].map((xid): LogRecord => ({ kind: 'change', transaction: String(xid) }))
    return { seen, to: from, records, ended: [], busyMs: STATEMENT_MS }
  }

  /** Changes nothing until its last query has answered, since a failed call may be repeated on another connection. */
  async #goOn(lease: OwnLease, from: bigint, answer: LatestAnswer, before: Snapshot, snapshot: Snapshot): Promise<LogAnswer> {
    const brought = partIn(answer, from)
    let part = brought === undefined ? await this.#lines(lease, from) : linesIn(brought, answer.seen, 0)
    const files = part.lines.flatMap(([kind, , file = '?']) =>
      (kind === 'change' || kind === 'lock') && file !== '?' ? [file] : [],
    )
    const missing = [...new Set(files)].filter(file => !this.#files.has(file))
    let found: readonly FileRow[] = []
    if (missing.length > 0) {
      found = await runInternalQuery<FileRow>(lease, 'tidemark_files', FILES_QUERY, [missing.join(',')])
      part = joined(part, await this.#lines(lease, part.to))
      const isReadUpToLookup = found.every(({ at }) => endOfLastRecord(parseLsn(at), lease.identity) <= part.to)
      this.#files.learn(isReadUpToLookup ? found : found.filter(isNameless))
    }

    const { lines, ...read } = part
    const records = lines.flatMap(words => this.#recordsOf(words))
    // From the next part on they count in any case. If a file was renamed, that part or a later one tells.
    this.#files.learn(found)
    const isSchemaChanged = this.#changing.size + dropEnded(this.#older, snapshot) > 0
    dropEnded(this.#changing, snapshot)
    if (isSchemaChanged) this.#forgetSchema()
    return { ...read, records, isSchemaChanged, ended: endedBetween(before, snapshot)?.map(String) }
  }

  #recordsOf([kind, transaction = '', ...rest]: readonly string[]): LogRecord[] {
    if (kind === 'change') {
      const tables = this.#files.tablesOf(rest[0]!, rest[1] === 'i')
      if (tables === undefined) this.#suspects.add(transaction)
      return [{ kind, transaction, tables }]
    }

    if (kind === 'lock') {
      this.#lockers.add(transaction)
      return rest.map(file => ({ kind: 'change', transaction, tables: this.#files.tablesOf(file, false) }))
    }

    const [end = '', flags = '', ...subtransactions] = rest
    if ((kind !== 'commit' && kind !== 'abort') || !/^\d+$/.test(transaction)) throw new Error('a record was not understood')
    // It may have been prepared long ago, even on another server.
    const wasPrepared = flags.includes('p')
    const suspects = [transaction, ...subtransactions].filter(xid => this.#suspects.delete(xid))
    // An older transaction needs no entry: `#older` reports its end as a change of the schema.
    if (kind === 'commit' && flags.includes('s') && (wasPrepared || suspects.length > 0)) this.#changing.add(Number(transaction))

    const lockers = [transaction, ...subtransactions].filter(xid => this.#lockers.delete(xid))
    const ended: LogRecord = { kind: lockers.length > 0 ? 'commit' : kind, transaction, subtransactions, end: parseLsn(end) }
    return wasPrepared ? [{ kind: 'change', transaction }, ended] : [ended]
  }

  #forgetSchema(): void {
    this.#files.forget()
    this.#onSchemaChange()
  }

  async #lines(lease: OwnLease, from: bigint): Promise<Lines> {
    const { row, seen } = await this.#query<PositionRow & PartRow>(lease, 'tidemark_log', PART, `, ${CHANGES}($1) c`, [
      formatLsn(from),
    ])
    return linesIn(row, seen, STATEMENT_MS)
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

/** `statementMs`: what the part has cost besides its `elapsed_ms`. */
function linesIn(row: PartRow, seen: Observation, statementMs: number): Lines {
  if (row.has_other_storage) throw new Error(OTHER_STORAGE)

  const lines = linesOf(row.records)
  return { seen, to: parseLsn(row.read_to), decoded: Number(row.decoded), busyMs: statementMs + Number(row.elapsed_ms), lines }
}

/** Throws if two servers have answered, as they can through a pooler. */
function joined(first: Lines, second: Lines): Lines {
  const isSameServer = first.seen.incarnation === second.seen.incarnation && first.seen.epoch === second.seen.epoch
  if (!isSameServer) throw new Error('another server has answered')

  const lines = [...first.lines, ...second.lines]
  return { ...second, lines, decoded: first.decoded + second.decoded, busyMs: first.busyMs + second.busyMs }
}
