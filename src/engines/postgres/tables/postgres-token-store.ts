/**
 * A token store that all processes share. It keeps the positions of users in a table on the primary, so it needs no
 * further server.
 *
 * **The table is UNLOGGED.** So storing a position writes no WAL, and needs neither a flush nor replication. After a
 * crash, and on a promoted standby, an unlogged table is empty. That is safe: an unknown user reads from the primary
 * once. A table with older rows would not be safe.
 *
 * **Statements are shared.** All look-ups of one moment are one statement, and so are all positions to be stored. A
 * process runs at most one statement of each kind at a time. So the cost does not grow with the number of users. And
 * a lock on the table holds up one statement of each kind, not one for each user.
 */

import { Position } from '../../../core/position/position.js'
import { DEFAULT_RETAIN_MS, type TokenStore } from '../../../core/session/token-store.js'
import { userKey } from '../../../core/session/user-key.js'
import { batched } from '../../../core/support/batched.js'
import { ConfigurationError } from '../../../core/support/errors.js'
import { number } from '../../../core/support/kinds.js'
import { checkOptions, type Kinds } from '../../../core/support/options.js'
import { tableName } from '../../sql/table-name.js'
import { codeOf, INSUFFICIENT_PRIVILEGE, UNDEFINED_TABLE } from '../driver/driver-errors.js'
import { MISSING, type PositionTable, positionTable } from './position-table.js'

/**
 * Runs one statement on the present primary, in a transaction of its own. The isolation level must be READ COMMITTED:
 * in a stricter one, concurrent changes of one user's position would fail instead of waiting for each other.
 */
export type PrimaryQuery = (
  text: string,
  values: readonly unknown[],
) => Promise<{ readonly rows: readonly Record<string, unknown>[] }>

/** Makes a token store that keeps its table on the primary of a database. */
export type PostgresTokenStoreFactory = (query: PrimaryQuery) => TokenStore

export interface PostgresTokenStoreOptions {
  /** `name` or `schema.name`. Case is kept. Each database needs a table of its own. Default `tidemark_positions`. */
  readonly table?: string
  /** How many users to remember. Beyond that, the store forgets those whose positions are the oldest. Default 1 000 000. */
  readonly maxUsers?: number
  /**
   * How long to keep positions that every replica has applied, in milliseconds since the user's last write. Exact to
   * the hour, or to a hundredth of `retainMs`. Default 30 days.
   */
  readonly retainMs?: number
}

const OPTIONS: Kinds<PostgresTokenStoreOptions> = {
  table: tableName(MISSING),
  maxUsers: number({ integer: true, min: 1 }),
  retainMs: number({ min: 0 }),
}

/** One call of `expire` looks at this many rows, and removes at most this many of those beyond `maxUsers`. */
const BATCH = 1_000
/** Where `expire` begins: before the first row of the table. Microseconds since 1970, and a user key. */
const START: readonly [string, string] = ['0', '']
/** SQLSTATE codes: PostgreSQL manual, appendix A. */
const INVALID_SCHEMA_NAME = '3F000'
const CREATED_BY_ANOTHER = new Set([
  '23505', // unique_violation: "IF NOT EXISTS" looks before it creates, and two processes may look at the same time
  '42P07', // duplicate_table
  '42710', // duplicate_object
])
const CREATE_ATTEMPTS = 5

/**
 * A token store in a table of the database itself, for all processes of the application. It creates its table at
 * first use, and again if the table is gone, which takes the right to create tables. A row has a hash of the user id,
 * the user's positions, and a time.
 *
 * Throws `ConfigurationError` when an option cannot work. The methods reject with `ConfigurationError` and the SQL to
 * run when the role may not create or use the table. Otherwise they reject with the error of `query`.
 */
export function postgresTokenStore(options: PostgresTokenStoreOptions = {}): PostgresTokenStoreFactory {
  checkOptions('postgresTokenStore()', options, OPTIONS)
  const { table = 'tidemark_positions', maxUsers = 1_000_000, retainMs = DEFAULT_RETAIN_MS } = options
  const sql = positionTable(table)
  // Most raises then leave the indexed column `touched` as it is, so PostgreSQL need not change the index (a "HOT"
  // update).
  const touchEveryMs = Math.min(3_600_000, retainMs / 100)
  return query => {
    const run = withTable(query, sql)
    /** `expire` walks through the users by time. The next call continues behind this row. */
    let lookedUpTo = START
    const raise = batched(async (raised: readonly Raised[]) => {
      const users = mergedByUser(raised)
      const settled = [...users].filter(([, each]) => !each.settled.isZero)
      await run(sql.raise, [
        toJson(users, ({ position }) => positionToJson(position)),
        toJson(settled, each => positionToJson(each.settled)),
        touchEveryMs,
      ])
    })
    const get = batched(async (keys: readonly string[]) => {
      const { rows } = await run(sql.get, [[...new Set(keys)]])
      return positionsByUser(rows)
    })
    return {
      async raise(user, position, settled = Position.zero) {
        if (!position.isZero || !settled.isZero) await raise({ key: userKey(user), position, settled })
      },
      async get(user) {
        const key = userKey(user)
        return (await get(key)).get(key)
      },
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
    }
  }
}

interface Raised {
  readonly key: string
  readonly position: Position
  readonly settled: Position
}

function positionsByUser(rows: readonly Record<string, unknown>[]): Map<string, Position> {
  const positions = new Map<string, Position>()
  for (const row of rows) {
    const entry = Position.at(String(row.lineage), BigInt(String(row.position)))
    const key = String(row.user_key)
    positions.set(key, positions.get(key)?.join(entry) ?? entry)
  }
  return positions
}

/** Merges the positions of each user into one entry, since one INSERT may change each row only once. */
function mergedByUser(raised: readonly Raised[]): Map<string, Raised> {
  const users = new Map<string, Raised>()
  for (const { key, position, settled } of raised) {
    const before = users.get(key) ?? { position: Position.zero, settled: Position.zero }
    users.set(key, { key, position: before.position.without(settled).join(position), settled: before.settled.join(settled) })
  }
  return users
}

/**
 * Returns `query` with an addition: if the table of a statement is missing, it creates the table and runs the
 * statement again. The table is missing at first use, after it was dropped, and on a primary that never had it.
 */
function withTable(query: PrimaryQuery, sql: PositionTable): PrimaryQuery {
  let creating: Promise<void> | undefined
  return async (text, values) => {
    try {
      return await query(text, values)
    } catch (error) {
      if (codeOf(error) === INSUFFICIENT_PRIVILEGE) throw notAllowed(sql, error)
      if (codeOf(error) !== UNDEFINED_TABLE) throw error
    }
    creating ??= create(query, sql).finally(() => {
      creating = undefined
    })
    await creating
    return query(text, values)
  }
}

async function create(query: PrimaryQuery, sql: PositionTable): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      await query(sql.create, [])
      return
    } catch (error) {
      if (codeOf(error) === INSUFFICIENT_PRIVILEGE || codeOf(error) === INVALID_SCHEMA_NAME) throw notAllowed(sql, error)
      // Another process is creating the table. Our next attempt finds it.
      if (!CREATED_BY_ANOTHER.has(codeOf(error)) || attempt === CREATE_ATTEMPTS) throw error
    }
  }
}

function notAllowed(sql: PositionTable, cause: unknown): ConfigurationError {
  const reason = cause instanceof Error ? cause.message : String(cause)
  return new ConfigurationError(
    `the token store has no right to create or use its table ${sql.name} (${reason}). Run this as a user who has, with the application's ` +
      `user in place of "application":\n${sql.create};\n` +
      `GRANT SELECT, INSERT, UPDATE, DELETE, TRUNCATE ON ${sql.name}, ${sql.missing} TO "application";`,
    { cause },
  )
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
