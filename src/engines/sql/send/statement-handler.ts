/** Enters a single statement on the primary into the statement log, and into the lists of frequent reads and writes. */

import type { Outcome } from '../../../core/events/outcome.ts'
import type { WriteHandler } from '../../../core/seam/write-options.ts'
import type { Scope } from '../../../modes/scope.ts'
import type { StatementOptions } from '../options/query-options.ts'
import type { SqlClassified } from '../statement/classified.ts'
import type { FrequentWrites } from './frequent-writes.ts'

interface Statement {
  readonly text: string | undefined
  readonly classified: SqlClassified
  readonly options: StatementOptions
}

interface StatementLists {
  readonly frequentWrites: FrequentWrites
  noteOutcome(scope: Scope, statement: Statement, outcome: Outcome, durationMs: number): void
}

export class StatementHandler implements WriteHandler {
  readonly #lists: StatementLists
  readonly #scope: Scope
  readonly #statement: Statement
  /** Whether a session's write appears in `db.frequentWrites()`. */
  readonly #listsWrite: boolean

  constructor(lists: StatementLists, scope: Scope, statement: Statement, listsWrite = true) {
    this.#lists = lists
    this.#scope = scope
    this.#statement = statement
    this.#listsWrite = listsWrite
  }

  onServed(outcome: Outcome, durationMs: number): void {
    this.#lists.noteOutcome(this.#scope, this.#statement, outcome, durationMs)
  }

  onRecorded(): void {
    if (!this.#listsWrite || typeof this.#scope !== 'object') return
    this.#lists.frequentWrites.addSingle(this.#scope, this.#statement.classified, this.#statement.text)
  }

  onHeld(): void {
    this.#statement.options.logEntry?.noteHeld()
  }
}
