/** The table of the canary, and the SQL for it. */
import type { CanaryTable } from '../../sql/tables/canary.ts'
import { quotedTable } from '../../sql/tables/table-name.ts'
import { isMissingTable } from '../driver/driver-errors.ts'

export function canaryTable(table: string): CanaryTable {
  const name = quotedTable(table, '`')
  const create = `CREATE TABLE IF NOT EXISTS ${name} (id varchar(64) PRIMARY KEY, n bigint NOT NULL, written_at datetime NOT NULL)`
  return {
    create,
    // The server's default or the application's setup can turn autocommit off, even for only some of a pool's connections.
    needsCommit: true,
    write: `REPLACE INTO ${name} (id, n, written_at) VALUES (?, ?, UTC_TIMESTAMP())`,
    read: `SELECT n FROM ${name} WHERE id = ?`,
    // `sql_safe_updates` requires a key or a LIMIT.
    prune: `DELETE FROM ${name} WHERE written_at < UTC_TIMESTAMP() - INTERVAL 1 DAY ORDER BY id LIMIT 100000`,
    remove: `DELETE FROM ${name} WHERE id = ?`,
    // The application's options decide whether a row is an object or a list.
    numberIn: result => Number(Object.values((result as [object[]])[0][0] ?? [0])[0]),
    isMissing: isMissingTable,
    advice: error =>
      `the canary could not set up its table ${name} (${(error as Error)?.message}), and will retry. Without the CREATE privilege, ` +
      `run this as another user:\n${create};\nGRANT SELECT, INSERT, DELETE ON ${name} TO <the application's user>;`,
  }
}
