/**
 * The options of a statement in an open transaction. As with `session.transaction()`, only the scope belongs to the statement.
 * BEGIN has chosen the server, and a write policy holds the COMMIT, so a later `withOptions()` can change neither.
 *
 * If ignoring such an option would break a promise, the statement fails before it is sent. Otherwise it runs, and the log says
 * so, because a helper that opts out of the guarantee should still work when its caller has a transaction.
 */
import type { OperatorLog } from '../../../core/events/operator-log.ts'
import type { Outcome } from '../../../core/events/outcome.ts'
import type { WritePolicy } from '../../../core/seam/write-policy.ts'
import { ConfigurationError } from '../../../core/support/errors.ts'
import { COMMITTED } from '../../../modes/strategies/policy-terms.ts'
import type { SqlStatement } from '../statement/classified.ts'
import type { OptionsCall } from './options-call.ts'
import type { StatementOptions } from './query-options.ts'
import { override, type RoutingOptions } from './routing-options.ts'

export interface TransactionStatement {
  readonly kind: SqlStatement['kind']
  /** The call that has sent this statement. */
  readonly call: OptionsCall | undefined
  /** The call that has sent BEGIN. */
  readonly begunIn: OptionsCall | undefined
  /** How the ladder has routed the transaction. `undefined`: it needs the primary. */
  readonly routed: Outcome | undefined
}

const UNUSED_SCOPE =
  "withOptions(): scope does not apply to a read-only transaction, which needs all of the session's writes. " +
  'Send the reads without a transaction. This is logged once'

const tooLate = (option: string) =>
  `withOptions(): ${option} cannot take effect inside an open transaction. Call withOptions() around the whole transaction`

/** Throws `ConfigurationError` if the statement's call promises more than the transaction gives. */
export function optionsInTransaction(own: StatementOptions, statement: TransactionStatement, log: OperatorLog): StatementOptions {
  const { kind, call, begunIn, routed } = statement
  const options = { ...own, ...override(begunIn?.options, own), scope: own.scope ?? call?.options.scope }
  if (call === undefined) return options

  if (kind === 'read' && routed !== undefined && call.options.scope !== undefined) log.once('unused-scope', UNUSED_SCOPE)
  if (call === begunIn) return options

  const ignored = ignoredOptions(call, options, statement)
  const breaksPolicy = kind === 'write' && ignored.writePolicy !== undefined && ignored.writePolicy !== COMMITTED
  if (breaksPolicy) throw new ConfigurationError(tooLate('writePolicy'))

  const undoesOptOut = ignored.guarantee === 'read-your-writes' && options.guarantee === 'eventual'
  const breaksGuarantee = kind === 'read' && routed !== undefined && (ignored.guarantee === 'latest' || undoesOptOut)
  if (breaksGuarantee) throw new ConfigurationError(tooLate('guarantee'))

  for (const [name, value] of Object.entries(ignored)) {
    if (value !== undefined) log.once({ kind: 'late-option', subject: name }, `${tooLate(name)}. This is logged once`)
  }
  return options
}

/** The options that `call` has added since BEGIN, and that the transaction does not have anyway. */
function ignoredOptions(call: OptionsCall, actual: RoutingOptions, { begunIn, routed }: TransactionStatement): RoutingOptions {
  const { guarantee, ladder, writePolicy } = call.options
  const atBegin = begunIn?.options

  const isOptInMet = guarantee === 'read-your-writes' && routed !== undefined && routed.guarantee !== 'eventual'
  const hasGuarantee = isOptInMet || [atBegin?.guarantee, actual.guarantee, routed?.guarantee].includes(guarantee)
  const hasLadder = [atBegin?.ladder, actual.ladder].includes(ladder)
  const hasPolicy = writePolicy === atBegin?.writePolicy || isSame(writePolicy, actual.writePolicy ?? call.defaults.writePolicy)
  return {
    guarantee: hasGuarantee ? undefined : guarantee,
    ladder: hasLadder ? undefined : ladder,
    writePolicy: hasPolicy ? undefined : writePolicy,
  }
}

/** Each call of `appliedOn()` returns a new object. */
function isSame(one: WritePolicy | undefined, other: WritePolicy): boolean {
  return one?.name === other.name && one.onTimeout === other.onTimeout && one.timeoutMs === other.timeoutMs
}
