/** Enters statements into the log of `NODE_DEBUG`, and into the lists of the primary's heaviest reads and frequent writes. */

import { listedText } from '../../../core/events/listed-text.ts'
import type { Outcome } from '../../../core/events/outcome.ts'
import { PrimaryStatements } from '../../../core/events/primary-statements.ts'
import { noteReadTime } from '../../../core/events/read-time.ts'
import { LoggedStatement } from '../../../core/events/statement-log.ts'
import type { Executor } from '../../../database/executor.ts'
import type { Scope } from '../../../modes/scope.ts'
import { originOf } from '../options/logged-options.ts'
import { logLostOptIn } from '../options/options-call.ts'
import { logLongRead } from '../statement/skim.ts'
import { FrequentWrites } from './frequent-writes.ts'

type Host = Pick<Executor, 'cluster' | 'clock' | 'log' | 'context'>

export class StatementReports {
  /** The reads that take the most time on the primary. */
  readonly reasons: PrimaryStatements
  readonly frequentWrites: FrequentWrites
  readonly #executor: Host
  readonly #withoutValues: (text: string) => string | undefined

  constructor(executor: Host, withoutValues: (text: string) => string | undefined) {
    this.reasons = new PrimaryStatements(withoutValues)
    this.frequentWrites = new FrequentWrites(withoutValues)
    this.#executor = executor
    this.#withoutValues = withoutValues
  }

  /** Begins a statement's entry in the log. Tidemark's own sessions get none. */
  beginEntry(scope: Scope, text: string | undefined): LoggedStatement | undefined {
    const session = typeof scope === 'object' ? scope : undefined
    if (session?.quiet) return undefined

    return new LoggedStatement(this.#executor.clock, session && originOf(session), listedText(text, this.#withoutValues))
  }

  /** To be called when a read has been served. Notes its time, and enters it into {@link reasons} if the primary has answered. */
  noteServed(scope: Scope, text: string | undefined, { reason }: Outcome, durationMs: number): void {
    if (typeof scope !== 'object' || !scope.quiet) {
      noteReadTime(this.#executor.cluster.name, reason, durationMs)
      // The primary pool's reads would crowd out those that Tidemark has moved.
      if (reason !== undefined && reason !== 'primary-pool') this.reasons.add(text, reason, durationMs)
    }
    if (reason === 'may-write') logLostOptIn(scope, this.#executor.log)
    if (reason === 'not-understood') logLongRead(this.#executor)
  }
}
