/**
 * Keeps the writes on a held connection until they commit, and then counts them for `db.frequentWrites()`.
 *
 * One commit gives its position to every session that took part. So a write in a session's transaction is that session's, even
 * if `db.background.run()` has sent it. The list and the statement log show it as such, and a warning gives the remedy.
 */

import type { OperatorLog } from '../../../../core/events/operator-log.ts'
import type { StepOutcome } from '../../../../core/transaction/transaction-steps.ts'
import type { SessionStep } from '../../../../modes/commits/session-step.ts'
import type { Session } from '../../../../modes/sessions/session/session.ts'
import { originOf } from '../../options/logged-options.ts'
import type { StatementOptions } from '../../options/query-options.ts'
import type { FrequentWrites } from '../../send/frequent-writes.ts'
import type { SqlClassified } from '../../statement/classified.ts'
import { Savepoints, savepointCommandsIn } from './savepoints.ts'

/** The number of different statements that are counted for one transaction. */
const MAX_TEXTS = 100
const MAX_LOGGED_CHARACTERS = 100

const notExempt = (text: string) =>
  `db.background.run() does not exempt a write inside a session's open transaction (${text.slice(0, MAX_LOGGED_CHARACTERS)}). ` +
  'The commit gives that session a new position, which moves its reads while the replicas lag. Send the write outside the transaction, ' +
  'or call db.background.run() around the whole transaction. This is logged once'

interface Connection {
  readonly onPrimary: boolean
  readonly hasFailed: boolean
}

interface Sent {
  readonly classified: SqlClassified
  readonly options: StatementOptions
  readonly isOwn?: boolean
}

export class TransactionWrites {
  readonly #connection: Connection
  readonly #list: FrequentWrites
  readonly #log: OperatorLog
  /** The first user's session that has taken part. */
  #session: Session | undefined
  /** Whether that session has sent a statement outside `db.background.run()`, so that the call does not enclose the transaction. */
  #isInForeground = false
  /** Each text once, because a commit gives one position. `undefined`: there was no write, not even one that was undone. */
  #texts: string[] | undefined
  #savepoints: Savepoints | undefined
  /** A write that the application has meant to exempt. */
  #backgroundText: string | undefined
  #hasFailed = false

  constructor(connection: Connection, list: FrequentWrites, log: OperatorLog) {
    this.#connection = connection
    this.#list = list
    this.#log = log
  }

  /** For a transaction that has moved here. Its BEGIN is sent again without its session. */
  takeOver(replica: TransactionWrites): void {
    this.#session = replica.#session
    this.#isInForeground = replica.#isInForeground
  }

  /** To be called when a statement has ended, in the async context of its caller. */
  note(sent: Sent, step: SessionStep, text: string | undefined, { error, isOpen, isCommitted }: StepOutcome<unknown>): void {
    const { session, statement } = step
    if (!this.#isInForeground && session !== undefined && this.#list.isUsers(session)) {
      this.#session ??= session
      this.#isInForeground = !this.#list.isInBackground()
    }

    const mayHaveWritten = error === undefined && step.consequences?.recordsPosition === true && this.#connection.onPrimary
    if (mayHaveWritten) this.#add(sent, session, text)
    if (this.#backgroundText !== undefined && this.#isInForeground) this.#warn(this.#backgroundText)

    const isChained = isOpen && statement.kind === 'end' && error === undefined
    if (!isOpen) this.#end(isCommitted)
    else if (isChained) this.#end(statement.commits && !this.#hasFailed)
    this.#hasFailed = error !== undefined && this.#connection.hasFailed
  }

  #add({ classified, options, isOwn }: Sent, session: Session | undefined, text: string | undefined): void {
    const listed = this.#list.textOf(classified, text)
    if (listed === undefined) return

    const isAboutSession = classified.statement.kind === 'session'
    if ((isAboutSession && this.#followSavepoints(listed)) || isOwn) return

    this.#texts ??= []
    if (this.#texts.length < MAX_TEXTS && !this.#texts.includes(listed)) this.#texts.push(listed)

    // Inside `db.background.run()`, `db.withOptions()` opens a session of its own.
    const hasOwnSession = session !== undefined && !this.#list.isUsers(session)
    if (!isAboutSession && (hasOwnSession || this.#list.isInBackground())) this.#backgroundText ??= listed

    const { logEntry } = options
    if (logEntry && this.#session !== undefined) logEntry.origin ??= originOf(this.#session)
  }

  /** Returns whether the text is only about savepoints. */
  #followSavepoints(listed: string): boolean {
    const commands = savepointCommandsIn(listed)
    if (commands === undefined) return false

    this.#savepoints ??= new Savepoints()
    for (const command of commands) {
      const remaining = this.#savepoints.apply(command, this.#texts?.length ?? 0)
      this.#texts?.splice(remaining)
    }
    return true
  }

  #warn(text: string): void {
    // With `latest` or commit wait, a position moves no read.
    if (this.#session?.needs.nextRequestUsesTokens) this.#log.once('background-in-transaction', () => notExempt(text))
  }

  #end(isCommitted: boolean): void {
    if (isCommitted && this.#session !== undefined) {
      for (const text of this.#texts ?? []) this.#list.add(text)
      // Savepoints alone give a position, too. Their names are left out, because ORMs generate them.
      if (this.#texts === undefined && this.#savepoints !== undefined) this.#list.add('SAVEPOINT')
    }

    this.#session = undefined
    this.#isInForeground = false
    this.#texts = undefined
    this.#savepoints = undefined
    this.#backgroundText = undefined
  }
}
