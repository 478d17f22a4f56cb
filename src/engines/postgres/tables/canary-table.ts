/** The table of the canary (a regular test of the guarantees, see `canary.ts`), and the SQL for it. */
import type pg from 'pg'
import type { CanaryTable } from '../../sql/tables/canary.ts'
import { quotedTable } from '../../sql/tables/table-name.ts'
import { codeOf, UNDEFINED_TABLE } from '../driver/driver-errors.ts'
import { type Publications, publicationsOfNewTable } from './publications.ts'

/** A logged table, since replicas do not get the rows of unlogged ones. */
const createSql = (name: string) =>
  `CREATE TABLE IF NOT EXISTS ${name} (id text PRIMARY KEY, n bigint NOT NULL, written_at timestamptz NOT NULL)`

export function canaryTable(table: string): CanaryTable {
  const name = quotedTable(table)
  const create = createSql(name)
  return {
    create,
    write: `INSERT INTO ${name} (id, n, written_at) VALUES ($1, $2, now())
      ON CONFLICT (id) DO UPDATE SET n = excluded.n, written_at = excluded.written_at RETURNING n`,
    read: `SELECT n FROM ${name} WHERE id = $1`,
    prune: `DELETE FROM ${name} WHERE written_at < now() - interval '1 day'`,
    remove: `DELETE FROM ${name} WHERE id = $1`,
    numberIn: result => Number((result as { rows: { n: string }[] }).rows[0]?.n ?? 0),
    isMissing: error => codeOf(error) === UNDEFINED_TABLE,
    advice: error =>
      `the canary could not set up its table ${name} (${error instanceof Error ? error.message : String(error)}), and will retry. ` +
      `If it lacks the privilege to create the table, run this as a user who has it, with the application's user in place of "application":\n${create};\n` +
      `GRANT SELECT, INSERT, UPDATE, DELETE ON ${name} TO "application";`,
    async dangerOfCreating(query) {
      const found = await publicationsOfNewTable(
        table,
        async (text, values) => ((await query(text, values)) as pg.QueryResult).rows,
      )
      return found && subscriberAdvice(table, found)
    },
  }
}

/** The name has its schema, because a subscriber's search path may differ. */
function subscriberAdvice(table: string, { description, schema }: Publications): string {
  const name = `${schema}.${quotedTable(table.split('.').at(-1)!)}`
  return (
    `a new table joins ${description}, and a subscriber that lacks it stops replicating (docs/operation/objects.md#publications). ` +
    `Run this on every subscriber first, and then on the primary as the application's user:\n${createSql(name)};`
  )
}
