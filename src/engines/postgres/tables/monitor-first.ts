/**
 * Runs the statements on Tidemark's own tables as the monitor's user, so that they do not queue in a pooler behind the
 * application's. The application's user still runs them in these cases:
 *
 * - The monitor's user lacks a privilege. The refused statement has changed nothing, so it is safe to repeat.
 * - The two users have different search paths. The same name could then mean two tables, and processes with and without the
 *   option `monitor` would miss each other's positions.
 * - The statement creates a table, which must belong to the application's user.
 * - It comes from a token store of the application's own, whose SQL may depend on its user.
 *
 * Three kinds of internal queries never come here, and use the application's user or pool:
 *
 * - those about the application's own connections: the sample of their settings, and the detection of the pool mode;
 * - stored decisions, which belong to that user, and the reads of `tidemark_regions`, which need a session;
 * - a position query that is retried after the usual one has failed or was late (`modes/commits/commits.ts`,
 *   `core/execution/primary-access.ts`).
 */

import { describeError } from '../../../core/support/describe-error.ts'
import type { Clock } from '../../../core/time/clock.ts'
import type { PrimaryQuery } from '../../sql/tables/table-token-store.ts'
import { codeOf, INSUFFICIENT_PRIVILEGE, isLoginRefused, UNDEFINED_TABLE } from '../driver/driver-errors.ts'

/** Each refused statement is a line in the server's log, so the monitor's user is retried only after this time. */
const RETRY_REFUSED_MS = 300_000
/** Also `read_only_sql_transaction`, `invalid_schema_name` and `too_many_connections`. */
const REFUSALS = new Set([INSUFFICIENT_PRIVILEGE, '25006', '3F000', '53300'])
const CREATES = /^\s*(CREATE|DO)\b/i

/** What decides the meaning of a statement on a table without a schema. */
const CONTEXT = `SELECT pg_catalog.current_schemas(false)::text AS schemas,
  pg_catalog.current_setting('transaction_isolation') AS isolation`

export interface MonitorUser {
  readonly query: PrimaryQuery
  readonly clock: Clock
  /** See `PostgresNode.prefersMonitorUser`. */
  isPreferred(): boolean
  warn(message: string): void
}

export interface OwnTable {
  readonly name: string
  /** Tells the operator how to give the monitor's user its privileges. */
  readonly advice: string
  /** Whether the statements mean the same with every search path and isolation level. Default false. */
  readonly isContextFree?: boolean
}

const monitorUsers = new WeakMap<PrimaryQuery, MonitorUser>()

/** Returns `query`, for which {@link monitorFirst} can now find the monitor's user. */
export function offerMonitorUser(query: PrimaryQuery, monitor: MonitorUser): PrimaryQuery {
  monitorUsers.set(query, monitor)
  return query
}

/** Returns a query that prefers the monitor's user. A refusal applies to all of its statements. */
export function monitorFirst(asApplication: PrimaryQuery, table: OwnTable): PrimaryQuery {
  const monitor = monitorUsers.get(asApplication)
  if (monitor === undefined) return asApplication

  const { clock } = monitor
  let refusedAt: number | undefined
  let hasSameContext: Promise<boolean> | undefined = table.isContextFree ? Promise.resolve(true) : undefined

  const refuse = (reason: string) => {
    if (refusedAt === undefined)
      monitor.warn(`queries on ${table.name} wait in the pooler behind the application's, because the monitor's user ${reason}`)
    refusedAt = clock.now()
  }

  const compareContexts = async () => {
    const [own, other] = await Promise.all([monitor.query(CONTEXT, []), asApplication(CONTEXT, [])]).catch(error => {
      hasSameContext = undefined
      throw error
    })
    const isSame = JSON.stringify(own.rows) === JSON.stringify(other.rows)
    if (!isSame) refuse("has another search_path or isolation level. Give it the application's, and restart the application")
    return isSame
  }

  return async (text, values) => {
    const isRefused = refusedAt !== undefined && clock.now() - refusedAt < RETRY_REFUSED_MS
    if (isRefused || !monitor.isPreferred() || CREATES.test(text)) return asApplication(text, values)

    try {
      hasSameContext ??= compareContexts()
      if (await hasSameContext) return await monitor.query(text, values)
    } catch (error) {
      if (REFUSALS.has(codeOf(error)) || isLoginRefused(error)) refuse(`was refused (${describeError(error)}). ${table.advice}`)
      else if (codeOf(error) !== UNDEFINED_TABLE) throw error
    }
    return asApplication(text, values)
  }
}
