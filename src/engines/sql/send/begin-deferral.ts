/**
 * The option `deferBegin`: a plain transaction begins like a read-only one, and moves to the primary when it needs to.
 *
 * **The danger.** A transaction reads a row on a replica, and writes it back on the primary. The session's token does not
 * cover other users' changes to that row, so the write may erase them. READ COMMITTED allows that on one server, too, but
 * lag makes it likely. So a request whose method may write does not defer. In any other, the write goes on, and is logged.
 *
 * `db.withOptions()` can opt one function of such a request in. A route that names sessions does not, because it covers code
 * whose transactions may rely on the primary. One that names commit wait does, since its reads see every user's acknowledged writes.
 */

import { withoutSettingValues } from '../../../core/events/without-setting-values.ts'
import type { ReadFacts } from '../../../core/seam/read-needs.ts'
import type { Scope } from '../../../modes/scope.ts'
import { routeOf } from '../../../modes/sessions/needs/route-of.ts'
import type { Session } from '../../../modes/sessions/session/session.ts'
import type { TransactionModes } from '../statement/transaction-modes.ts'

/** One route may have many paths. So each statement gets only a few lines. */
const MAX_ROUTES_OF_STATEMENT = 5
const MAX_LINES = 200
const MAX_CHARACTERS = 100

export interface BeginDeferralContext {
  /** The primary's default isolation level, in lower case. `undefined`: not known. */
  defaultIsolation(): string | undefined
  withoutValues(text: string): string | undefined
  warn(message: string): void
}

export class BeginDeferral {
  readonly #context: BeginDeferralContext
  /** The statement that each logged route has written with. */
  readonly #logged = new Map<string, string>()

  constructor(context: BeginDeferralContext) {
    this.#context = context
  }

  /** Whether a transaction with these modes, which is not declared read-only, may read from a replica. */
  allows(scope: Scope, { readOnly, isolation = this.#context.defaultIsolation() }: TransactionModes, read?: ReadFacts): boolean {
    if (scope === 'primary' || (typeof scope === 'object' && beginsOnPrimary(scope, read))) return false
    return readOnly !== false && isolation?.startsWith('read ') !== false
  }

  /** Logs a write that follows a replica's read: once for each route, and outside a request once for each statement. */
  logWrite(scope: Scope, text = ''): void {
    const route = typeof scope === 'object' ? routeOf(scope.needs.request) : undefined
    if (this.#logged.size >= MAX_LINES || (route !== undefined && this.#logged.has(route))) return
    const statement = withoutSettingValues(this.#context.withoutValues(text)?.slice(0, MAX_CHARACTERS) ?? '')
    const lines = [...this.#logged.values()].filter(each => each === statement).length
    if (this.#logged.has(route ?? statement) || lines >= MAX_ROUTES_OF_STATEMENT) return
    this.#logged.set(route ?? statement, statement)
    this.#context.warn(
      `${route ?? 'work outside a request'} writes in a transaction that deferBegin lets read from a replica first: ${JSON.stringify(statement)}. If it writes back what it has read, it may save stale data. In that case use guarantee: 'latest', or read with FOR UPDATE`,
    )
  }
}

function beginsOnPrimary({ needs, quiet }: Session, read: ReadFacts | undefined): boolean {
  const namesCommitWait = needs.guarantee === 'commit-wait' && needs.chosen !== undefined
  const mayWriteBack = needs.mayWrite && !namesCommitWait && read?.guarantee !== 'read-your-writes'
  return quiet || mayWriteBack
}
