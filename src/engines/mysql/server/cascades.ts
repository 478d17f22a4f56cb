/** Foreign keys that change rows. The binary log omits those changes, so a replica makes them only if it gets the parent's. */
import type { RunQuery } from './internal-queries.ts'

export interface Cascade {
  /** The referencing table, in lower case. */
  readonly child: string
  readonly parentSchema: string
  readonly parent: string
}

const FOREIGN_KEYS = `SELECT constraint_schema AS db, constraint_name AS id, table_name AS child,
    referenced_table_schema AS parent_db, referenced_table_name AS parent
  FROM information_schema.KEY_COLUMN_USAGE
  WHERE referenced_table_name IS NOT NULL AND ordinal_position = 1 LIMIT 1000000`

const WITHOUT_ACTION = `SELECT constraint_schema AS db, constraint_name AS id, table_name AS child
  FROM information_schema.REFERENTIAL_CONSTRAINTS
  WHERE update_rule IN ('RESTRICT', 'NO ACTION') AND delete_rule IN ('RESTRICT', 'NO ACTION') LIMIT 1000000`

/** MariaDB shows a key's rules only to a user who may change the table. A key with hidden rules counts. */
export async function queryCascades(query: RunQuery): Promise<Cascade[]> {
  const keys = await query(FOREIGN_KEYS)
  const inert = new Set(keys.length === 0 ? [] : (await query(WITHOUT_ACTION)).map(({ db, child, id }) => `${db}.${child}.${id}`))

  return keys
    .filter(({ db, child, id }) => !inert.has(`${db}.${child}.${id}`))
    .map(({ child, parent_db, parent }) => ({ child: child!.toLowerCase(), parentSchema: parent_db!, parent: parent! }))
}
