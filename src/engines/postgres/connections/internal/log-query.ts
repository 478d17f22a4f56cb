/**
 * Lets the position query bring the next part of the log along. Under steady writes, that saves a round trip for every second or third
 * position query, and the reads behind it wait less. `table-log.ts` interprets the part.
 *
 * **The order is that of two queries.** The statement takes its snapshot first. The function's argument depends on the position query's
 * row, so the log is read after both. If no transaction has ended, the argument is NULL, and the function does not run.
 */
import type { LatestAnswer } from '../../../../core/engine/engine.ts'
import type { ExpectedPart } from '../../../../core/engine/log-part.ts'
import type { Clock } from '../../../../core/time/clock.ts'
import { isQueryable } from '../../driver/driver.ts'
import { breaksConnection } from '../../driver/driver-errors.ts'
import { queryClassOf } from '../../driver/driver-query.ts'
import { isPrepared, type PreparedSql, rowFrom } from '../../driver/query-row.ts'
import { CHANGES } from '../../server/grants/table-log-grants.ts'
import { BOOL } from '../../server/own-types.ts'
import { observationOf } from '../../server/position-query.ts'
import { formatLsn } from '../../server/wal/lsn.ts'
import type { OwnLease } from '../application/lease.ts'
import { type LatestRow, queryLatest } from './latest-query.ts'

/** The columns of {@link PartRow}. `c` is the function's result. */
export const PART = 'c.read_to::text, c.decoded, c.records, c.has_other_storage, c.elapsed_ms'
const PART_COLUMNS = [
  { name: 'read_to' },
  { name: 'decoded' },
  { name: 'records' },
  { name: 'has_other_storage', dataTypeID: BOOL },
  { name: 'elapsed_ms' },
]

export interface PartRow {
  readonly read_to: string
  readonly decoded: number | string
  readonly records: string | null
  readonly has_other_storage: boolean
  readonly elapsed_ms: string
}

interface AnswerWithLog extends LatestAnswer {
  readonly part?: { readonly from: bigint; readonly row: PartRow }
}

const withLog = new WeakMap<PreparedSql, PreparedSql>()
/** Until a transaction ends, the same bytes are sent again. */
const bound = new WeakMap<ExpectedPart, { readonly latest: PreparedSql; readonly sql: PreparedSql }>()

/** Behind a pooler, where every query is planned anew, it is `queryLatest`. So it is if the log cannot be read. */
export function queryLatestWithLog(lease: OwnLease, expected: ExpectedPart, clock: Clock): Promise<LatestAnswer> {
  const { connection, internalQueries, identity } = lease
  const { latest } = internalQueries
  if (!isPrepared(latest) || queryClassOf(connection) === undefined || !isQueryable(connection)) return queryLatest(lease, clock)

  const sentAt = clock.now()
  return rowFrom<LatestRow & (PartRow | { readonly read_to: null })>(connection, sqlFor(latest, expected)).then(
    (row): AnswerWithLog => {
      const answer = { seen: observationOf(row, identity, sentAt, clock.now()), ended: row.snapshot, connection }
      return row.read_to === null ? answer : { ...answer, logMs: Number(row.elapsed_ms), part: { from: expected.from, row } }
    },
    // The reads still get their position. `readLog` then meets the same error, and begins a rest.
    error => (breaksConnection(error) ? Promise.reject(error) : queryLatest(lease, clock)),
  )
}

/** The part from `from` on, if the answer has brought it along. */
export function partIn({ part }: AnswerWithLog, from: bigint): PartRow | undefined {
  return part?.from === from ? part.row : undefined
}

function sqlFor(latest: PreparedSql, expected: ExpectedPart): PreparedSql {
  const last = bound.get(expected)
  if (last?.latest === latest) return last.sql

  const sql = { ...withLog.getOrInsertComputed(latest, addLog), values: [formatLsn(expected.from), expected.unlessEnded ?? ''] }
  bound.set(expected, { latest, sql })
  return sql
}

function addLog({ name, text, columns }: PreparedSql): PreparedSql {
  const from = 'CASE WHEN q.snapshot OPERATOR(pg_catalog.<>) $2::pg_catalog.text THEN $1::pg_catalog.pg_lsn END'
  return {
    name: `${name}_with_log`,
    text: `SELECT q.*, ${PART} FROM (${text} OFFSET 0) q, ${CHANGES}(${from}) c`,
    columns: [...columns, ...PART_COLUMNS],
  }
}
