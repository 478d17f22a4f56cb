/** The statements on the token store's mark: see `engines/sql/tables/mark-row.ts`. */

import { ConfigurationError } from '../../../core/support/errors.ts'
import { MARK_MS } from '../../../modes/sessions/store/store-mark.ts'
import type { MarkTable } from '../../sql/tables/mark-row.ts'
import { type PrimaryQuery, type TableSetUp, withTable } from '../../sql/tables/table-token-store.ts'
import { codeOf, INSUFFICIENT_PRIVILEGE, UNDEFINED_TABLE } from '../driver/driver-errors.ts'
import { CALLER } from '../server/grants/grants.ts'
import { CREATE_MARK_TABLE, LACKS_MARK_TABLE, MARK_SCHEMA, MARK_TABLE, PUBLISH_MARK_TABLE } from '../server/grants/mark-schema.ts'
import { monitorFirst } from './monitor-first.ts'
import { CREATED_BY_ANOTHER } from './postgres-token-store.ts'

const READ_ONLY_TRANSACTION = '25006'
const DUPLICATE_SCHEMA = '42P06'
/** `feature_not_supported`, and `raise_exception` from an event trigger that forbids DDL. */
const REFUSALS = new Set([INSUFFICIENT_PRIVILEGE, '0A000', 'P0001'])

const CREATE = `DO $$ BEGIN
  IF ${LACKS_MARK_TABLE} THEN
    IF to_regnamespace('${MARK_SCHEMA}') IS NULL THEN CREATE SCHEMA ${MARK_SCHEMA}; END IF;
    ${CREATE_MARK_TABLE}
    ${PUBLISH_MARK_TABLE}
    IF to_regrole('${CALLER}') IS NOT NULL THEN GRANT INSERT, UPDATE ON ${MARK_TABLE} TO ${CALLER}; END IF;
  END IF;
END $$`

/** $1: the writer. $2: false only tests the privileges. `ends` always grows, because it is the mark's version. */
const SET = `INSERT INTO ${MARK_TABLE} AS kept SELECT 1, clock_timestamp() + interval '${MARK_MS} ms', $1::text WHERE $2::boolean
  ON CONFLICT (id) DO UPDATE
  SET ends = greatest(kept.ends + interval '1 us', excluded.ends), writer = excluded.writer, floor_position = NULL`

const VERSION = 'round(extract(epoch FROM ends) * 1000000)::bigint::text'
const READ = `SELECT ${VERSION} AS version, (ends < now())::int AS is_over, writer, floor_position FROM ${MARK_TABLE} WHERE id = $1`
const SAVE_FLOOR = `UPDATE ${MARK_TABLE} SET floor_position = $2 WHERE ${VERSION} = $1`

const SETUP: TableSetUp = {
  name: MARK_TABLE,
  advice: 'Run the SQL of "npx --no tidemark grants ROLE" for the role of the application',
  create: query => query(CREATE, []).catch(refuseIfReadOnly),
  problemOf(error) {
    const code = codeOf(error)
    if (REFUSALS.has(code)) return 'forbidden'
    if (code === UNDEFINED_TABLE) return 'missing'
    return code === DUPLICATE_SCHEMA || CREATED_BY_ANOTHER.has(code) ? 'raced' : undefined
  },
}

/** A role with `default_transaction_read_only` can never create the table. */
function refuseIfReadOnly(cause: unknown): never {
  throw codeOf(cause) === READ_ONLY_TRANSACTION ? new ConfigurationError('the role may only read', { cause }) : cause
}

export function markTable(query: PrimaryQuery): MarkTable {
  // Every role may read the mark, so a refused write must not affect the reads.
  const table = { name: MARK_TABLE, advice: 'Run the SQL of "npx --no tidemark grants ROLE" for it', isContextFree: true }
  const run = withTable(monitorFirst(query, table), SETUP)
  const read = withTable(monitorFirst(query, table), SETUP)
  return {
    name: SETUP.name,
    advice: SETUP.advice,
    checkPrivileges: () => run(SET, ['', false]),
    set: writer => run(SET, [writer, true]),
    read: () => read(READ, [1]),
    saveFloor: (version, floor) => run(SAVE_FLOOR, [version, floor]),
  }
}
