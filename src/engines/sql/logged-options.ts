/** Carries a statement's entry of the log (`core/events/statement-log.ts`) in its options, to the code that sends it. */
import { unescape as decode } from 'node:querystring'
import { type LoggedStatement, statementLog } from '../../core/events/statement-log.js'
import { routeOf } from '../../core/session/route-of.js'
import type { Session } from '../../core/session/session.js'
import { copyWith } from '../../core/support/copy-with.js'
import type { QueryOptions } from './query-options.js'

/** A symbol, because another region checks the names of the options. */
const LOGGED = Symbol('the entry of the statement log')

type LoggedOptions = QueryOptions & { readonly [LOGGED]?: LoggedStatement | undefined }

/** The options of an internal query that takes the path of the application's statements. */
export const UNLOGGED: QueryOptions = Object.freeze(withEntry({}, undefined))

/** A request's target may be a whole URL, with a password or a fragment. */
const BESIDE_PATH = /(?<=^\S+ )\w+:\/\/[^/]*|#.*/gs

export function withEntry(options: QueryOptions, entry: LoggedStatement | undefined): QueryOptions {
  return copyWith(options, { [LOGGED]: entry })
}

/** Whether the log is on, and no caller has begun an entry for this statement. */
export function needsEntry(options: QueryOptions): boolean {
  return statementLog.isOn && !(LOGGED in options)
}

export function entryOf(options: QueryOptions): LoggedStatement | undefined {
  return statementLog.isOn ? (options as LoggedOptions)[LOGGED] : undefined
}

/** The method and the path of the session's request, with `:id` for each id, email address and the session's user. */
export function originOf({ needs, user }: Session): string | undefined {
  const parts = routeOf(needs.request)?.replace(BESIDE_PATH, '').split('/')
  const namesUser = (part: string) => part === user || part.includes('@')
  return parts?.map(part => (namesUser(decode(part)) ? ':id' : part)).join('/')
}
