/** Carries a statement's entry of the log (`core/events/statement-log.ts`) in its options, to the code that sends it. */
import { type LoggedStatement, statementLog } from '../../../core/events/statement-log.ts'
import { routeOf } from '../../../modes/sessions/needs/route-of.ts'
import type { Session } from '../../../modes/sessions/session/session.ts'
import type { StatementOptions } from './query-options.ts'

/** The options of an internal query that takes the path of the application's statements. */
export const UNLOGGED: StatementOptions = Object.freeze({ logEntry: null })

export function withEntry(options: StatementOptions, logEntry: LoggedStatement): StatementOptions {
  return { ...options, logEntry }
}

/** Whether the log is on, and no caller has begun an entry for this statement. */
export function needsEntry(options: StatementOptions): boolean {
  return statementLog.isOn && options.logEntry === undefined
}

/** The method and the path of the session's request, with `:id` also for the session's user. */
export function originOf({ needs, user }: Session): string | undefined {
  const parts = routeOf(needs.request)?.split('/')
  return parts?.map(part => (part === user ? ':id' : part)).join('/')
}
