/**
 * The one list of what PostgreSQL's built-in names depend on, besides replicated rows. A statement's text and a function's
 * source both consult it, and `catalog/reached-use.ts` passes the result on through views, functions and policies.
 */
import { STATEFUL } from './builtins.js'
import {
  ADVANCES_SEQUENCES,
  joined,
  LEAVES_ANYTHING,
  NO_USE,
  OF_TRANSACTION,
  READS_SEQUENCES,
  type SessionUse,
  USES_CLOCK,
  USES_START_TIME,
} from './session-use.js'

const FUNCTIONS: readonly (readonly [RegExp, SessionUse])[] = [
  [/^(now|age|transaction_timestamp|current_(date|time|timestamp)|localtime(stamp)?)$/, USES_START_TIME],
  [/^(clock_timestamp|statement_timestamp|timeofday|uuidv7|pg_sleep_until)$/, USES_CLOCK],
  [/^(txid_current|pg_current_xact_id)/, OF_TRANSACTION],
  [/^(lastval|currval)$/, READS_SEQUENCES],
  [/^(nextval|setval)$/, ADVANCES_SEQUENCES],
]

/** What a call of the built-in function `name` depends on and leaves behind. Key words such as `current_date` count as calls. */
export function useOfFunction(name: string): SessionUse {
  const own = STATEFUL.has(name) ? LEAVES_ANYTHING : NO_USE
  return FUNCTIONS.reduce((all, [names, use]) => (names.test(name) ? joined(all, use) : all), own)
}

/** As a date or a time, such a string depends on the start of the transaction. */
export const TIME_LITERAL = /^\W*(?:now|today|tomorrow|yesterday)\b/i

/** What a string constant depends on, if the server converts it to a date or a time. */
export const useOfString = (value: string): SessionUse => (TIME_LITERAL.test(value) ? USES_START_TIME : NO_USE)
