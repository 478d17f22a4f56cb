/** Counts one client's writes for the metrics. A transaction is one write, however many statements it has. */
import type { Context } from '../../backend/context.ts'
import type { ServerConnection } from '../../backend/wire/server-connection.ts'
import type { WireStep } from '../../backend/wire/step.ts'
import { BACK, HEADER_BYTES, STATUS } from '../../wire/index.ts'

const ROLLBACK = 'ROLLBACK'

export class WriteCounter {
  readonly #counts: Context['writes']
  readonly #database: Context['database']
  /** Whether a write has run since the session was last idle. */
  #hasWritten = false
  /** Whether the last statement has failed, or has rolled back. */
  #isUndone = false

  constructor({ writes, database }: Context) {
    this.#counts = writes
    this.#database = database
  }

  /** Call it for each message of the primary but rows, with the step that the message answers. */
  note(bytes: Buffer, at: number, step: WireStep | undefined): void {
    this.#hasWritten ||= step?.countsAsWrite === true
    if (!this.#hasWritten) return
    const [type, body] = [bytes[at], at + HEADER_BYTES]
    if (type === BACK.error) this.#isUndone = true
    else if (type === BACK.commandComplete) this.#isUndone = bytes.toString('latin1', body, body + ROLLBACK.length) === ROLLBACK
    else if (type === BACK.readyForQuery && bytes[body] === STATUS.idle) {
      if (!this.#isUndone) this.#countCommit()
      this.#hasWritten = this.#isUndone = false
    }
  }

  #countCommit(): void {
    const { cluster, clock } = this.#database
    this.#counts.certain++
    cluster.primary?.load.noteCommit(clock.now())
  }

  /** The connection was lost. A write is in doubt only if the server had been asked to commit it. */
  noteLoss({ expected: { unanswered }, status }: ServerConnection): void {
    const writes = this.#hasWritten || unanswered.some(step => step.countsAsWrite)
    if (writes && (status === STATUS.idle || unanswered.some(step => step.shape?.commits))) this.#counts.uncertain++
    this.#hasWritten = this.#isUndone = false
  }
}
