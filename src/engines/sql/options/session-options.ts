/** The options that an application gives to a session's queries and transactions, and their checks. */
import { FLAG, LADDER, oneOf, SCOPE, SIGNAL, TEXT, TIMEOUT, WRITE_POLICY } from '../../../core/support/kinds.ts'
import { checkOptions, type Kinds } from '../../../core/support/options.ts'
import type { QueryOptions as CommonOptions, StatementOptions } from './query-options.ts'

export interface QueryOptions extends CommonOptions {
  /** With `latest`, the read sees every commit that was acknowledged before it began. Default: the session's guarantee. */
  readonly guarantee?: 'latest' | undefined
  /** The timeout of the call, in milliseconds. It can be combined with `signal`. Default: no limit. */
  readonly timeoutMs?: number | undefined
}

export interface TransactionOptions
  extends Pick<QueryOptions, 'signal' | 'timeoutMs' | 'scope' | 'writePolicy' | 'ladder' | 'guarantee'> {
  /** Runs in a `READ ONLY` transaction, on a replica that has applied the session's writes if there is one. Default false. */
  readonly readOnly?: boolean
  /** Default: the server's setting. `serializable` always runs on the primary, since PostgreSQL's standbys do not support it. */
  readonly isolationLevel?: 'read committed' | 'repeatable read' | 'serializable'
}

/** The options for one statement in a transaction. All other options are given for the whole transaction. */
export type StepOptions = Pick<QueryOptions, 'scope' | 'cache'>

export const STEP_OPTIONS: Kinds<StepOptions> = { scope: SCOPE, cache: TEXT }
const COMMON_OPTIONS = {
  ladder: LADDER,
  signal: SIGNAL,
  timeoutMs: TIMEOUT,
  scope: SCOPE,
  writePolicy: WRITE_POLICY,
  guarantee: oneOf('latest'),
}
const QUERY_OPTIONS: Kinds<QueryOptions> = { ...COMMON_OPTIONS, ...STEP_OPTIONS, on: oneOf('primary', 'replica') }
export const TRANSACTION_OPTIONS: Kinds<TransactionOptions> = {
  ...COMMON_OPTIONS,
  readOnly: FLAG,
  isolationLevel: oneOf('read committed', 'repeatable read', 'serializable'),
}

/** Checks the options of `query()`, and turns `timeoutMs` into a signal. */
export function statementOptions(options: QueryOptions | undefined): StatementOptions | undefined {
  if (options === undefined) return undefined
  checkOptions('query()', options, QUERY_OPTIONS)
  return withDeadline(options)
}

export function withDeadline(options: QueryOptions): StatementOptions {
  if (options.timeoutMs === undefined) return options
  // `AbortSignal.timeout` takes whole numbers only.
  const timeout = AbortSignal.timeout(Math.ceil(options.timeoutMs))
  return { ...options, signal: options.signal === undefined ? timeout : AbortSignal.any([options.signal, timeout]) }
}
