/**
 * Makes a primary flush its WAL, without a table or a privilege. `core/execution/log-flusher.ts` says why and when.
 *
 * No function only flushes. But every role may log a message, and since PostgreSQL 17 have it flushed, without a
 * transaction id. Logical decoding would hand that message to its consumers. So with `wal_level = logical`, and before 17,
 * the message is logged in a savepoint that is rolled back. The transaction then has an id and has written WAL, which
 * makes its COMMIT flush (`RecordTransactionCommit`). Consumers see an empty transaction at most.
 */
import { isServerError } from '../../driver/driver-errors.ts'
import { isFlushed, noteFlushed } from '../../server/wal/flushed-lsn.ts'
import { endOfLastRecord, parseLsn } from '../../server/wal/lsn.ts'
import type { OwnLease } from '../application/lease.ts'
import { lastRows } from '../identify/kept-plan.ts'
import { runInternalQuery } from './latest-query.ts'

const FLUSHED = 'SELECT pg_catalog.pg_current_wal_flush_lsn() AS flushed'
/** PostgreSQL 19 raises the effective level by itself while there is a logical slot. */
const GAP = `${FLUSHED}, pg_catalog.pg_current_wal_insert_lsn() AS inserted,
  coalesce(pg_catalog.current_setting('effective_wal_level', true), pg_catalog.current_setting('wal_level')) AS level`
const BY_MESSAGE = `${FLUSHED} FROM pg_catalog.pg_logical_emit_message(false, 'tidemark', '', true)`
/** `local` flushes whatever the default is, and waits for no standby. */
const BY_COMMIT = `BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL synchronous_commit = local; SAVEPOINT flush;
  SELECT pg_catalog.pg_logical_emit_message(true, 'tidemark', ''); ROLLBACK TO flush; COMMIT; ${FLUSHED}`
const MESSAGES_FLUSH_SINCE = 170_000

interface Gap {
  readonly flushed: string
  readonly inserted: string
  readonly level: string
}

/**
 * Flushes all WAL, unless it is on disk up to `offset`. Resolves to whether it has flushed, or to the server's refusal.
 * The connection can be used further in both cases.
 */
export async function flushWal(lease: OwnLease, offset: bigint): Promise<boolean | Error> {
  const { connection, identity, incarnation } = lease
  let text: string | undefined
  try {
    const { flushed, inserted, level } = (await runInternalQuery<Gap>(lease, 'tidemark_gap', GAP))[0]!
    noteFlushed(incarnation, flushed)
    // After a crash or a restore, a token may lie beyond the end of the WAL.
    if (isFlushed(incarnation, offset) || isFlushed(incarnation, endOfLastRecord(parseLsn(inserted), identity))) return false
    text = identity.version >= MESSAGES_FLUSH_SINCE && level !== 'logical' ? BY_MESSAGE : BY_COMMIT
    noteFlushed(incarnation, (await lastRows<Pick<Gap, 'flushed'>>(connection, text))[0]!.flushed)
    return true
  } catch (error) {
    if (!isServerError(error)) throw error
    if (text === BY_COMMIT) await lastRows(connection, 'ROLLBACK')
    return error as Error
  }
}
