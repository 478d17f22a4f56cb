/** The table of the canary (a regular test of the guarantees, see `canary.ts`), and the SQL for it. */
import { quotedTable } from './table-name.js'

/** The statements of a canary. */
export interface CanaryTable {
  readonly create: string
  /**
   * Writes a number into the row of one canary. $1 the id of the canary, $2 the number. Each canary has one row, so
   * the table does not grow. Returns the same columns as `read`.
   */
  readonly write: string
  /** $1 id. */
  readonly read: string
  /** Removes rows that were not written for a day. Their canaries ended without removing them. */
  readonly prune: string
  /** $1 id. */
  readonly remove: string
  /** For an error while the canary set up its table: returns a message that says how to repair it. */
  advice(error: unknown): string
}

export function canaryTable(table: string): CanaryTable {
  const name = quotedTable(table)
  // A logged table, since replicas do not get the rows of unlogged ones.
  const create = `CREATE TABLE IF NOT EXISTS ${name} (id text PRIMARY KEY, n bigint NOT NULL, written_at timestamptz NOT NULL)`
  return {
    create,
    write: `INSERT INTO ${name} (id, n, written_at) VALUES ($1, $2, now())
      ON CONFLICT (id) DO UPDATE SET n = excluded.n, written_at = excluded.written_at RETURNING n`,
    read: `SELECT n FROM ${name} WHERE id = $1`,
    prune: `DELETE FROM ${name} WHERE written_at < now() - interval '1 day'`,
    remove: `DELETE FROM ${name} WHERE id = $1`,
    advice: error =>
      `the canary could not set up its table ${name} (${error instanceof Error ? error.message : String(error)}), and tries again. ` +
      `If it has no right to create the table, run this as a user who has, with the application's user in place of "application":\n${create};\n` +
      `GRANT SELECT, INSERT, UPDATE, DELETE ON ${name} TO "application";`,
  }
}
