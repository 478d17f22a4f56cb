/**
 * A token store in a table on the primary, as far as it is the same in all SQL dialects. It needs no further server.
 *
 * **The table must never show older rows.** After a crash or a failover it must be empty: an unknown user reads from the
 * primary once, but an older position would be trusted. Each engine sees to that in its own way.
 *
 * **Statements are shared.** All look-ups of one moment are one statement, and so are all positions to be stored. A
 * process runs at most one statement of each kind at a time. So the cost does not grow with the number of users. And
 * a lock on the table holds up one statement of each kind, not one for each user.
 */

import { Position } from '../../../core/position/position.ts'
import { ConfigurationError } from '../../../core/support/errors.ts'
import { number } from '../../../core/support/kinds.ts'
import { checkOptions, withDefaults } from '../../../core/support/options.ts'
import { batched } from '../../../core/time/batched.ts'
import { DEFAULT_RETAIN_MS, type TokenStore } from '../../../modes/sessions/store/token-store.ts'
import { userKey } from '../../../modes/sessions/store/user-key.ts'
import { tableName } from './table-name.ts'

/**
 * Runs one statement on the current primary, in a transaction of its own. The isolation level must be READ COMMITTED: in a
 * stricter one, concurrent changes of one user's position would fail instead of waiting for each other.
 */
export type PrimaryQuery = (
  text: string,
  values: readonly unknown[],
) => Promise<{ readonly rows: readonly Record<string, unknown>[] }>

export interface TableTokenStoreOptions {
  /** The table, as `name` or `schema.name` (case-sensitive). Each database needs its own. Default `tidemark_positions`. */
  readonly table?: string
  /** The maximum number of users, beyond which those with the oldest positions are evicted. Default 1 000 000. */
  readonly maxUsers?: number
  /**
   * How long after a user's last write to keep a position that every replica has applied, in milliseconds. It is accurate to
   * an hour, or to a hundredth of its value. Default 30 days.
   */
  readonly retainMs?: number
}

/** The suffix in the name of the second table, which lists processes that could not store some positions. */
export const MISSING = '_missing'

/** The new position of a user, and the part of the stored one to remove because it was reported as possibly lost. */
export interface Raised {
  readonly key: string
  readonly position: Position
  readonly settled: Position
}

/** An engine's statements on the table. */
export interface PositionRows extends Required<Pick<TokenStore, 'incomplete' | 'expire'>> {
  /** Merges positions into the table. `users`: by their keys. */
  raise(users: ReadonlyMap<string, Raised>): Promise<unknown>
  /** Resolves to rows with the columns `user_key`, `lineage` and `position`. To none while any process is `incomplete`. */
  get(keys: readonly string[]): ReturnType<PrimaryQuery>
}

/** How to create the table when it is missing. */
export interface TableSetUp {
  readonly name: string
  /** The SQL that creates the table, and gives the user `application` its privileges. */
  readonly advice: string
  create(query: PrimaryQuery): Promise<unknown>
  /** What an error means. `raced`: another process is creating the table. */
  problemOf(error: unknown): 'missing' | 'forbidden' | 'raced' | undefined
}

const CREATE_ATTEMPTS = 5

/** Checks the options, and adds the defaults. `whose` names the function in the error. */
export function tableStoreOptions(whose: string, options: TableTokenStoreOptions) {
  checkOptions(whose, options, {
    table: tableName(MISSING),
    maxUsers: number({ integer: true, min: 1 }),
    retainMs: number({ min: 0 }),
  })
  return withDefaults({ table: 'tidemark_positions', maxUsers: 1_000_000, retainMs: DEFAULT_RETAIN_MS }, options)
}

export function tableTokenStore(table: PositionRows): TokenStore {
  const raise = batched((raised: readonly Raised[]) => table.raise(mergedByUser(raised)))
  const get = batched(async (keys: readonly string[]) => positionsByUser((await table.get([...new Set(keys)])).rows))
  return {
    async raise(user, position, settled = Position.zero) {
      if (!position.isZero || !settled.isZero) await raise({ key: userKey(user), position, settled })
    },
    async get(user) {
      const key = userKey(user)
      return (await get(key)).get(key)
    },
    incomplete: table.incomplete,
    expire: table.expire,
  }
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
export function withTable(query: PrimaryQuery, table: TableSetUp): PrimaryQuery {
  let creating: Promise<void> | undefined
  return async (text, values) => {
    try {
      return await query(text, values)
    } catch (error) {
      if (table.problemOf(error) === 'forbidden') throw notAllowed(table, error)
      if (table.problemOf(error) !== 'missing') throw error
    }
    creating ??= create(query, table).finally(() => {
      creating = undefined
    })
    await creating
    return query(text, values)
  }
}

async function create(query: PrimaryQuery, table: TableSetUp): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      await table.create(query)
      return
    } catch (error) {
      if (table.problemOf(error) === 'forbidden') throw notAllowed(table, error)
      // Another process is creating the table. Our next attempt finds it.
      if (table.problemOf(error) !== 'raced' || attempt === CREATE_ATTEMPTS) throw error
    }
  }
}

function notAllowed({ name, advice }: TableSetUp, cause: unknown): ConfigurationError {
  const reason = cause instanceof Error ? cause.message : String(cause)
  return new ConfigurationError(
    `the token store lacks the privilege to create or use its table ${name} (${reason}). Run this as a user who has it, with the application's ` +
      `user in place of "application":\n${advice}`,
    { cause },
  )
}
