/**
 * The statements on the token store's mark: see `engines/sql/tables/mark-row.ts`.
 *
 * The table is in the application's database, because MySQL has no schemas within a database. It has no unlogged tables
 * either, so the row names the primary's term (`REIGN`), and a row of another term counts as missing.
 */
import { MARK_MS } from '../../../modes/sessions/store/store-mark.ts'
import { type MarkTable, NO_FLOOR } from '../../sql/tables/mark-row.ts'
import { type PrimaryQuery, type TableSetUp, withTable } from '../../sql/tables/table-token-store.ts'
import { errnoOf, isMissingTable } from '../driver/driver-errors.ts'
import { REIGN } from './mysql-token-store.ts'

const NAME = 'tidemark_store_mark'
/** Access to the database, the table or a column is denied, the connection has no database, or its session is read-only. */
const REFUSALS = new Set([1044, 1142, 1143, 1046, 1792])

/** Microseconds since 1970, whatever the session's time zone. */
const NOW = "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))"

const CREATE =
  `CREATE TABLE IF NOT EXISTS ${NAME} (id int PRIMARY KEY, ends bigint NOT NULL, writer varbinary(300) NOT NULL, ` +
  'floor_position blob, reign varbinary(16) NOT NULL) ENGINE = InnoDB'
const FIRST_ROW = `INSERT INTO ${NAME} VALUES (1, ${NOW}, '', '${NO_FLOOR}', ?) ON DUPLICATE KEY UPDATE id = id`

/**
 * An operator's SQL cannot compute the term, so its row names the server, and the first lookup claims it for the current term.
 * A row that held in every term would be wrong, because a failover can lose the mark that replaced it. A promoted replica has
 * another id, so an unclaimed row counts as missing there.
 */
const OPERATORS_ROW = `INSERT IGNORE INTO ${NAME} VALUES (1, 0, '', '${NO_FLOOR}', @@server_id)`
const CLAIM = `UPDATE ${NAME} SET reign = ? WHERE id = 1 AND reign = CAST(@@server_id AS BINARY)`

/** `ends` always grows within a term, because it is the mark's version. Another server's clock does not count. */
const SET = `INSERT INTO ${NAME} VALUES (1, ${NOW} + ${MARK_MS * 1_000}, ?, NULL, ?) ON DUPLICATE KEY UPDATE
  ends = GREATEST(IF(reign = VALUES(reign), ends + 1, 0), VALUES(ends)),
  writer = VALUES(writer), floor_position = NULL, reign = VALUES(reign)`

const READ = `SELECT CAST(ends AS CHAR) AS version, ends < ${NOW} AS is_over, writer, floor_position FROM ${NAME} WHERE reign = ?`
const SAVE_FLOOR = `UPDATE ${NAME} SET floor_position = ? WHERE id = 1 AND ends = ? AND reign = ?`

const SETUP: TableSetUp = {
  name: NAME,
  advice: `Run this in the application's database, with its user in place of "application": ${CREATE}; ${OPERATORS_ROW}; GRANT SELECT, INSERT, UPDATE ON ${NAME} TO application`,
  async create(query) {
    await query(CREATE, [])
    await query(FIRST_ROW, [REIGN])
  },
  problemOf(error) {
    if (REFUSALS.has(errnoOf(error))) return 'forbidden'
    return isMissingTable(error) ? 'missing' : undefined
  },
}

export function markTable(query: PrimaryQuery): MarkTable {
  const run = withTable(query, SETUP)
  return {
    name: NAME,
    advice: SETUP.advice,
    checkPrivileges: () => run(`EXPLAIN ${SET}`, ['', REIGN]),
    set: writer => run(SET, [writer, REIGN]),
    read: () => run(READ, [REIGN]),
    claim: () => run(CLAIM, [REIGN]),
    saveFloor: (version, floor) => run(SAVE_FLOOR, [floor, BigInt(version), REIGN]),
  }
}
