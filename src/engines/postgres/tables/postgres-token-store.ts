/**
 * A token store in a table on PostgreSQL's primary: see `engines/sql/tables/table-token-store.ts`.
 *
 * **The table is UNLOGGED.** So storing a position logs only its commit, and waits for no flush or replica. After a
 * crash, and on a promoted standby, an unlogged table is empty. That is safe: an unknown user reads from the primary
 * once. A table with older rows would not be safe.
 */

import type { Position } from '../../../core/position/position.ts'
import type { TokenStore } from '../../../modes/sessions/store/token-store.ts'
import {
  type PrimaryQuery,
  type TableSetUp,
  type TableTokenStoreOptions,
  tableStoreOptions,
  tableTokenStore,
  withTable,
} from '../../sql/tables/table-token-store.ts'
import { codeOf, INSUFFICIENT_PRIVILEGE, UNDEFINED_TABLE } from '../driver/driver-errors.ts'
import { monitorFirst } from './monitor-first.ts'
import { type PositionTable, positionTable } from './position-table.ts'

export type { PrimaryQuery }

/** Makes a token store that keeps its table on the primary of a database. */
export type PostgresTokenStoreFactory = (query: PrimaryQuery) => TokenStore

export interface PostgresTokenStoreOptions extends TableTokenStoreOptions {}

/** One call of `expire` looks at this many rows, and removes at most this many of those beyond `maxUsers`. */
const BATCH = 1_000
/** Where `expire` begins: before the first row of the table. Microseconds since 1970, and a user key. */
const START: readonly [string, string] = ['0', '']
/** SQLSTATE codes: PostgreSQL manual, appendix A. */
const INVALID_SCHEMA_NAME = '3F000'
export const CREATED_BY_ANOTHER = new Set([
  '23505', // unique_violation: "IF NOT EXISTS" looks before it creates, and two processes may look at the same time
  '42P07', // duplicate_table
  '42710', // duplicate_object
])

/**
 * A token store that keeps its data in a table of your database, shared by all processes. Each row holds a hash of the
 * user's ID, the user's positions and a timestamp. A second table lists the processes that failed to store a position. The
 * store creates both tables whenever they are missing, which requires the privilege to do so.
 *
 * ```ts
 * import { postgresTokenStore, tidemark } from 'tidemark/postgres'
 *
 * const db = await tidemark({ primary, replicas, guarantee: 'read-your-writes', secret, store: postgresTokenStore() })
 * ```
 *
 * Throws `ConfigurationError` for an invalid option. If the role cannot create or use the table, the methods reject with a
 * `ConfigurationError` that contains the SQL to run. Otherwise they reject with the query's error.
 */
export function postgresTokenStore(options: PostgresTokenStoreOptions = {}): PostgresTokenStoreFactory {
  const { table, maxUsers, retainMs } = tableStoreOptions('postgresTokenStore()', options)
  const sql = positionTable(table)
  // Most raises then leave the indexed column `touched` as it is, so PostgreSQL need not change the index (a "HOT"
  // update).
  const touchEveryMs = Math.min(3_600_000, retainMs / 100)
  return query => {
    const advice = `Grant it SELECT, INSERT, UPDATE, DELETE and TRUNCATE on ${sql.name} and ${sql.missing}`
    const run = withTable(monitorFirst(query, { name: sql.name, advice }), setUpOf(sql))
    /** `expire` walks through the users by time. The next call continues behind this row. */
    let lookedUpTo = START
    return tableTokenStore({
      raise(users) {
        const settled = [...users].filter(([, each]) => !each.settled.isZero)
        return run(sql.raise, [
          toJson(users, ({ position }) => positionToJson(position)),
          toJson(settled, each => positionToJson(each.settled)),
          touchEveryMs,
        ])
      },
      get: keys => run(sql.get, [keys]),
      async incomplete(reporter, isIncomplete) {
        await run(isIncomplete ? sql.report : sql.withdraw, [reporter])
      },
      async expire(applied) {
        const { rows } = await run(sql.expire, [positionToJson(applied), retainMs, BATCH, ...lookedUpTo])
        const last = rows[0]
        lookedUpTo = Number(last?.looked ?? 0) < BATCH ? START : [String(last?.touched), String(last?.user_key)]
        await run(sql.shrink, [maxUsers, BATCH])
        // These processes ended with positions that they could not store. They may belong to any user, so any stored
        // position may be too old.
        if ((await run(sql.abandoned, [])).rows.length > 0) await run(sql.forget, [])
      },
    })
  }
}

function setUpOf({ name, missing, create }: PositionTable): TableSetUp {
  return {
    name,
    advice: `${create};\nGRANT SELECT, INSERT, UPDATE, DELETE, TRUNCATE ON ${name}, ${missing} TO "application";`,
    create: query => query(create, []),
    problemOf(error) {
      const code = codeOf(error)
      if (code === INSUFFICIENT_PRIVILEGE || code === INVALID_SCHEMA_NAME) return 'forbidden'
      return code === UNDEFINED_TABLE ? 'missing' : CREATED_BY_ANOTHER.has(code) ? 'raced' : undefined
    },
  }
}

/**
 * Writes a position as JSON. `JSON.stringify` does not take bigints, and a number would lose bits. PostgreSQL keeps
 * all digits of a JSON number.
 */
function positionToJson(position: Position): string {
  return toJson(
    position.entries.map(({ lineage, offset }) => [lineage, offset]),
    String,
  )
}

function toJson<V>(entries: Iterable<readonly [string, V]>, valueToJson: (value: V) => string): string {
  return `{${Array.from(entries, ([key, value]) => `${JSON.stringify(key)}:${valueToJson(value)}`).join()}}`
}
