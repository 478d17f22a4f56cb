/**
 * One call of `db.withOptions()`. Each statement finds its call through the async context, as it finds its session.
 *
 * **Why not on the session or the connection.** A sibling in `Promise.all` shares both, and would get the options too.
 *
 * **Why the context is not enough.** A timer or a queue that the function starts inherits the context forever, and may later
 * run unrelated statements. So a call applies only to its own session, and drops its weakening options when the function ends.
 */
import type { OperatorLog } from '../../../core/events/operator-log.ts'
import type { Ladder } from '../../../core/routing/ladder.ts'
import { primary } from '../../../core/routing/primary.ts'
import type { Scope } from '../../../modes/scope.ts'
import type { Session } from '../../../modes/sessions/session/session.ts'
import type { StatementOptions } from './query-options.ts'
import { type Defaults, override, type RoutingOptions, withoutWeakening } from './routing-options.ts'

const PRIMARY_ONLY: Ladder = [primary()]

const LOST_OPT_IN =
  'a read ran on the primary although withOptions() had opted it in, because the function returned no promise and so had ended. ' +
  "Return a promise that waits for the work, or for the response's close event. This is logged once"

export interface CallParts {
  readonly session: Session
  readonly defaults: Defaults
  /** The enclosing call of the same session. */
  readonly outer: OptionsCall | undefined
  /** Whether the session was opened for this call, where all reads would have run on the primary. */
  readonly replacesPrimary: boolean
}

export class OptionsCall {
  readonly defaults: Defaults
  readonly #session: Session
  readonly #replacesPrimary: boolean
  /** The options after the function has ended. They exclude an outer scope, which would be wrong for this function's data. */
  readonly #lasting: RoutingOptions
  #running: { readonly own: RoutingOptions; readonly outer: OptionsCall | undefined } | undefined
  #isOptInLost = false

  constructor(options: RoutingOptions, { session, defaults, outer, replacesPrimary }: CallParts) {
    this.defaults = defaults
    this.#session = session
    this.#replacesPrimary = outer === undefined ? replacesPrimary : outer.#replacesPrimary
    this.#lasting = override(outer === undefined ? {} : outer.#lasting, withoutWeakening(options, defaults))

    // An opt-in is a minimum, so an enclosing `latest` prevails.
    const keepsLatest = options.guarantee === 'read-your-writes' && this.#lasting.guarantee === 'latest'
    this.#running = { own: override(options, keepsLatest ? { guarantee: 'latest' } : {}), outer }
  }

  /** The options for a statement that is sent now, including those of enclosing calls. */
  get options(): RoutingOptions {
    const running = this.#running
    return running === undefined ? this.#lasting : override(running.outer?.options, running.own)
  }

  get isRunning(): boolean {
    return this.#running !== undefined
  }

  /** Whether this call or an enclosing one had opted in, and has ended because its function returned no promise. */
  get hasLostOptIn(): boolean {
    return this.#isOptInLost || this.#running?.outer?.hasLostOptIn === true
  }

  /** To be called when the function has returned nothing to wait for, although it may have started work. */
  noteNoPromise(): void {
    this.#isOptInLost = this.options.guarantee === 'read-your-writes'
  }

  end(): void {
    this.#running = undefined
  }

  /** Whether this is the call's session or a fork of it. */
  appliesTo(session: Session): boolean {
    return session.family === this.#session.family
  }

  /** Completes a statement's own options, which take precedence. */
  addTo(own: StatementOptions = {}): StatementOptions {
    const options = { ...own, ...override(this.options, own) }
    if (this.#replacesPrimary) options.ladder ??= this.#ladderInPlaceOfPrimary(options)
    return options
  }

  /** The database's ladder may serve stale rows or refuse a read, which the primary would not have done. */
  #ladderInPlaceOfPrimary({ guarantee, on }: StatementOptions): Ladder | undefined {
    if (guarantee === 'eventual' || on === 'replica') return undefined
    if (guarantee !== 'latest') return PRIMARY_ONLY
    return [...this.defaults.ladder.filter(({ fenced, name }) => fenced && name !== 'notReady'), ...PRIMARY_ONLY]
  }
}

/** The call that applies to a statement which is sent for `scope` in the present async context. */
export function callFor(scope: Scope): OptionsCall | undefined {
  return typeof scope === 'object' ? (scope as { readonly optionsCall?: OptionsCall }).optionsCall : undefined
}

/** To be called for a read that the primary has served only because its request may write. */
export function logLostOptIn(scope: Scope, log: OperatorLog): void {
  if (callFor(scope)?.hasLostOptIn) log.once('lost-opt-in', LOST_OPT_IN)
}

/** The options of a single statement: its own, completed by those of `db.withOptions()`. */
export function optionsFor(scope: Scope, own?: StatementOptions): StatementOptions | undefined {
  return callFor(scope)?.addTo(own) ?? own
}
