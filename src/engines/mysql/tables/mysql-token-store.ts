/**
 * A token store in a table on the primary.
 *
 * **The danger.** MySQL has no unlogged tables. A promoted replica has the table without its newest rows, and so may a
 * primary after a crash. An older position would be trusted.
 *
 * **The solution.** Each row names the reign in which it was written: one life of a primary, with no commit from another
 * primary in between. Rows of other reigns count as unknown, so such a user reads from the primary once.
 */
import type { Position } from '../../../core/position/position.ts'
import type { TokenStore } from '../../../modes/sessions/store/token-store.ts'
import { quotedTable } from '../../sql/tables/table-name.ts'
import {
  MISSING,
  type PrimaryQuery,
  type Raised,
  type TableSetUp,
  type TableTokenStoreOptions,
  tableStoreOptions,
  tableTokenStore,
  withTable,
} from '../../sql/tables/table-token-store.ts'
import { errnoOf, isMissingTable } from '../driver/driver-errors.ts'

/** Among the values of a statement, it stands for the reign of the primary that runs the statement. */
export const REIGN = Symbol('reign')

/** Makes a token store that keeps its table on the primary of a database. */
export type MysqlTokenStoreFactory = (query: PrimaryQuery) => TokenStore

export interface MysqlTokenStoreOptions extends TableTokenStoreOptions {}

/** One call of `expire` removes at most this many users for each reason. */
const BATCH = 1_000
/** From this `maxUsers` on, the number of users is estimated. */
const ESTIMATE_FROM = 100_000
/** Stands for no position. */
const NONE = -1n
const NOW = 'UTC_TIMESTAMP(6)'
/** A process repeats its report every ten seconds. After a silent minute it counts as ended. */
const IS_ABANDONED = `reported < ${NOW} - INTERVAL 1 MINUTE`

/**
 * A token store that keeps its data in a table of your database, shared by all processes. It creates the table on first use,
 * which requires the CREATE privilege. Each row holds a hash of the user's ID, one position and a timestamp. Every change is
 * a commit that the replicas also apply.
 *
 * ```ts
 * import { mysqlTokenStore, tidemark } from 'tidemark/mysql'
 *
 * const db = await tidemark({ primary, replicas, guarantee: 'read-your-writes', secret, store: mysqlTokenStore() })
 * ```
 *
 * Throws `ConfigurationError` for an invalid option. If the database user cannot create or use the table, the methods reject
 * with a `ConfigurationError` that contains the SQL to run.
 */
export function mysqlTokenStore(options: MysqlTokenStoreOptions = {}): MysqlTokenStoreFactory {
  const { table, maxUsers, retainMs } = tableStoreOptions('mysqlTokenStore()', options)
  const [name, missing] = [quotedTable(table, '`'), quotedTable(table + MISSING, '`')]
  return query => {
    const run = withTable(query, setUpOf(name, missing))
    const others = `SELECT 1 FROM ${name} WHERE user_key = own.user_key`
    const forgetApplied = async ({ entries }: Position) => {
      const applied = entries.map(() => ' OR (lineage = ? AND position <= ?)').join('')
      const isDue = `(touched <= ${NOW} - INTERVAL ? MICROSECOND AND (reign <> ? OR position = ${NONE}${applied}))`
      const due = [Math.round(Math.min(retainMs, 1e12) * 1_000), REIGN, ...entries.flatMap(each => [each.lineage, each.offset])]
      const users = `SELECT user_key FROM ${name} AS own WHERE ${isDue} AND NOT EXISTS (${others} AND NOT ${isDue}) LIMIT ${BATCH}`
      const { rows } = await run(users, [...due, ...due])
      // The condition again, since another process may have raised a position meanwhile.
      if (rows.length > 0) await run(`DELETE FROM ${name} WHERE user_key IN (?) AND ${isDue}`, [keysOf(rows), ...due])
    }
    const forgetOldest = async () => {
      const excess = (await countUsers(run, name, maxUsers)) - maxUsers
      if (excess <= 0) return
      const oldest = `SELECT user_key FROM ${name} AS own
        WHERE NOT EXISTS (${others} AND (touched, lineage) > (own.touched, own.lineage)) ORDER BY touched LIMIT ?`
      const { rows } = await run(oldest, [Math.min(excess, BATCH)])
      if (rows.length > 0) await run(`DELETE FROM ${name} WHERE user_key IN (?)`, [keysOf(rows)])
    }
    // A process has ended with positions that it could not store. They may belong to any user who has not written since.
    const forgetAbandoned = async () => {
      const { rows } = await run(`SELECT reporter FROM ${missing} WHERE ${IS_ABANDONED} LIMIT 1`, [])
      if (rows.length === 0) return
      const older = `FROM ${name} WHERE touched < (SELECT reported + INTERVAL 1 MINUTE FROM ${missing} WHERE reporter = ?)`
      const { reporter } = rows[0]!
      await run(`DELETE ${older} LIMIT ${BATCH * 20}`, [reporter])
      const isLeft = (await run(`SELECT 1 ${older} LIMIT 1`, [reporter])).rows.length > 0
      if (!isLeft) await run(`DELETE FROM ${missing} WHERE reporter = ? AND ${IS_ABANDONED}`, [reporter])
    }
    return tableTokenStore({
      raise(users) {
        // All processes lock the rows in one order, so none waits for another in a circle.
        const rows = [...users.keys()].sort().flatMap(key => rowsOf(users.get(key)!))
        return run(
          `INSERT INTO ${name} (user_key, lineage, position, settled, reign, touched)
            VALUES ${rows.map(() => `(?, ?, ?, ?, ?, ${NOW})`).join()} ON DUPLICATE KEY UPDATE
            position = GREATEST(IF(position <= VALUES(settled), ${NONE}, position), VALUES(position)),
            reign = IF(VALUES(position) = ${NONE}, reign, VALUES(reign)), touched = VALUES(touched)`,
          rows.flat(),
        )
      },
      get: keys =>
        run(
          `SELECT user_key, lineage, position FROM ${name}
            WHERE user_key IN (?) AND reign = ? AND position > ${NONE} AND NOT EXISTS (SELECT 1 FROM ${missing})`,
          [keys, REIGN],
        ),
      async incomplete(reporter, isIncomplete) {
        await run(isIncomplete ? `REPLACE INTO ${missing} VALUES (?, ${NOW})` : `DELETE FROM ${missing} WHERE reporter = ?`, [
          reporter,
        ])
      },
      async expire(applied) {
        await forgetApplied(applied)
        await forgetOldest()
        await forgetAbandoned()
      },
    })
  }
}

/**
 * An exact count reads the whole table. Keys are hashes in hexadecimal, so those below `08` are a random 32nd of the users.
 * The standard error of that estimate is under 2 % at `ESTIMATE_FROM` users, and shrinks with more.
 */
async function countUsers(run: PrimaryQuery, table: string, maxUsers: number): Promise<number> {
  const exact = `SELECT COUNT(DISTINCT user_key) AS n FROM ${table}`
  const estimate = `SELECT 32 * COUNT(DISTINCT user_key) AS n FROM ${table} WHERE user_key < '08'`
  const { rows } = await run(maxUsers < ESTIMATE_FROM ? exact : estimate, [])
  return Number(rows[0]?.n)
}

const keysOf = (rows: readonly Record<string, unknown>[]) => rows.map(row => row.user_key)

function rowsOf({ key, position, settled }: Raised): unknown[][] {
  const { entries } = position.join(settled)
  return entries.map(({ lineage }) => [
    key,
    lineage,
    position.offsetIn(lineage) ?? NONE,
    settled.offsetIn(lineage) ?? NONE,
    REIGN,
  ])
}

function setUpOf(name: string, missing: string): TableSetUp {
  const statements = [
    `CREATE TABLE IF NOT EXISTS ${missing} (reporter varbinary(255) PRIMARY KEY, reported datetime(6) NOT NULL) ENGINE = InnoDB`,
    `CREATE TABLE IF NOT EXISTS ${name} (user_key varbinary(64), lineage varbinary(48), position decimal(20) NOT NULL, ` +
      'settled decimal(20) NOT NULL, reign varbinary(16) NOT NULL, touched datetime(6) NOT NULL, ' +
      'PRIMARY KEY (user_key, lineage), KEY (touched)) ENGINE = InnoDB',
  ]

  const grants = [name, missing].map(table => `GRANT SELECT, INSERT, UPDATE, DELETE ON ${table} TO application`)
  return {
    name,
    advice: `${[...statements, ...grants].join(';\n')};`,
    async create(query) {
      for (const statement of statements) await query(statement, [])
    },
    problemOf: error =>
      isMissingTable(error) ? 'missing' : [1044, 1049, 1142].includes(errnoOf(error)) ? 'forbidden' : undefined,
  }
}
