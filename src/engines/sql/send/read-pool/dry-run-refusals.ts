/**
 * In a dry run, logs the statements that will fail with `NeedsPrimaryError` once replicas are on.
 *
 * A read-only transaction cannot leave its replica when it has a snapshot or a cursor there (`movable-transaction.ts`). In a
 * dry run the primary runs that transaction, so nothing fails. `DryRunTransaction` follows what would happen on a replica.
 */

import type { OperatorLog } from '../../../../core/events/operator-log.ts'
import type { Outcome } from '../../../../core/events/outcome.ts'
import { withoutSettingValues } from '../../../../core/events/without-setting-values.ts'
import { isTokenless } from '../../../../core/position/guarantee.ts'
import type { Transaction } from '../../../../core/transaction/transaction.ts'
import { takesSnapshot } from '../../../../core/transaction/transaction-steps.ts'
import type { Scope } from '../../../../modes/scope.ts'
import { routeOf } from '../../../../modes/sessions/needs/route-of.ts'
import type { SqlClassified } from '../../statement/classified.ts'
import { whyPrimary } from '../../statement/needs-primary-error.ts'
import { joinModes, suitsStandby, type TransactionModes } from '../../statement/transaction-modes.ts'

/** With these reasons, a transaction runs on the primary even if replicas are on and have caught up. */
const ALWAYS_ON_PRIMARY: readonly Outcome['reason'][] = ['may-write', 'requested', 'no-session']
const LOG_KIND = 'dry-run-refusal'
const MAX_LINES = 200
const MAX_SHOWN_CHARACTERS = 200
/** An ORM's statements often differ only behind a long list of columns. */
const MAX_COMPARED_CHARACTERS = 8_000

export interface DryRunContext {
  /** The primary's default isolation level, in lower case. `undefined`: not known. */
  defaultIsolation(): string | undefined
  withoutValues(text: string): string | undefined
  readonly log: OperatorLog
}

/** Logs each statement once, whatever its values are. */
export class DryRunRefusals {
  readonly context: DryRunContext

  constructor(context: DryRunContext) {
    this.context = context
  }

  log(scope: Scope, text: string, reason: string): void {
    if (this.context.log.count(LOG_KIND) >= MAX_LINES) return
    const statement = this.context.withoutValues(text)?.slice(0, MAX_COMPARED_CHARACTERS) ?? ''

    const route = typeof scope === 'object' ? routeOf(scope.needs.request) : undefined
    const shown = JSON.stringify(withoutSettingValues(statement.slice(0, MAX_SHOWN_CHARACTERS)))
    this.context.log.once(
      { kind: LOG_KIND, subject: statement, max: MAX_LINES },
      `with replicas on, a statement${route === undefined ? '' : ` of ${route}`} would fail with TIDEMARK_NEEDS_PRIMARY: ${shown}. Its read-only transaction could not leave the replica, and ${reason}. Begin the transaction without READ ONLY, or with the hint /* tidemark: primary */`,
    )
  }
}

/** A statement, and how a connection to a replica would treat it (`held-connection.ts`). */
export interface DryRunStatement {
  readonly scope: Scope
  readonly text: string
  readonly classified: SqlClassified
  readonly replicaTakes: boolean
  /** It runs on the replica only if the transaction cannot move. */
  readonly prefersPrimary: boolean
  /** It leaves something that cannot move, such as a cursor. */
  readonly pins: boolean
  /** Its transaction would move rather than keep a snapshot on the replica (`pool/transactions/keep-movable.ts`). */
  readonly staysMovable: boolean
}

/** One transaction that the primary runs in a replica's place. */
export class DryRunTransaction {
  readonly #transaction: Pick<Transaction<never>, 'keepsSnapshot'>
  readonly #refusals: DryRunRefusals
  /** See `MovableTransaction.shouldLeave`. */
  readonly #leavesBeforePin: boolean
  #modes: TransactionModes = {}
  #state: 'movable' | 'pinned' | 'moved'

  constructor(transaction: Pick<Transaction<never>, 'keepsSnapshot'>, routed: Outcome, refusals: DryRunRefusals) {
    this.#transaction = transaction
    this.#refusals = refusals
    this.#leavesBeforePin = isTokenless(routed.guarantee)
    this.#state = ALWAYS_ON_PRIMARY.includes(routed.reason) ? 'moved' : 'movable'
  }

  /** To be called before each statement is sent. */
  add(sent: DryRunStatement): void {
    if (this.#state === 'movable') this.#follow(sent)
    else if (this.#state === 'pinned' && !sent.replicaTakes)
      this.#refusals.log(sent.scope, sent.text, whyPrimary(sent.classified))
  }

  #follow({ classified: { statement }, replicaTakes, prefersPrimary, pins, staysMovable }: DryRunStatement): void {
    const declared = statement.modes ?? (statement.readOnly ? { readOnly: true } : {})
    this.#modes = joinModes(this.#modes, declared)

    const moves = !replicaTakes || prefersPrimary || (pins && this.#leavesBeforePin)
    const fixesSnapshot = takesSnapshot(statement) && statement.onlySetsLocally !== true && this.#keepsSnapshot
    if (moves || (fixesSnapshot && staysMovable)) this.#state = 'moved'
    // A deferred transaction is not read-only, and moves before anything pins it.
    else if (pins || fixesSnapshot) this.#state = suitsStandby(this.#modes) ? 'pinned' : 'moved'
  }

  get #keepsSnapshot(): boolean {
    const isolation = this.#modes.isolation ?? this.#refusals.context.defaultIsolation()
    return this.#transaction.keepsSnapshot ?? isolation?.startsWith('read ') !== true
  }
}
