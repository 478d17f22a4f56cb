/**
 * Writes steps to a server. The step behind a copy of a prepared statement waits until the server has described the copy.
 *
 * After a migration, PostgreSQL refuses a statement whose columns have changed. A new copy would run, and the client would
 * misread its rows. So a message that fails takes that step's place. The server then aborts the transaction and skips
 * the rest of the request, as for its own error.
 */
import type { Socket } from 'node:net'
import * as wire from '../../wire/index.ts'
import type { ExpectedAnswers } from './expected-answers.ts'
import type { WireStep } from './step.ts'

const WORDS = 'cached plan must not change result type'
const FAILING = wire.describe('P', WORDS)
/** JDBC, Rails and asyncpg prepare a statement again if the error names this routine. */
const OTHER_COLUMNS = wire.message(wire.BACK.error, `SERROR\0VERROR\0C0A000\0M${WORDS}\0RRevalidateCachedQuery\0\0`)

export class Outbox {
  readonly #socket: Socket
  readonly #expected: ExpectedAnswers
  #guard: WireStep | undefined
  #waiting: readonly WireStep[] = []
  #refused: WireStep | undefined

  constructor(socket: Socket, expected: ExpectedAnswers) {
    this.#socket = socket
    this.#expected = expected
  }

  get isWaiting(): boolean {
    return this.#guard !== undefined
  }

  /** The steps must be among the expected answers already. */
  send(steps: readonly WireStep[]): void {
    if (this.isWaiting) this.#waiting = [...this.#waiting, ...steps]
    else this.#socket.write(steps[0]?.arrived?.steps === steps ? steps[0].arrived.bytes : this.#bytesUpToGuard(steps))
  }

  #bytesUpToGuard(steps: readonly WireStep[]): Buffer {
    const chunks: Buffer[] = []
    for (const step of steps) {
      chunks.push(step === this.#refused ? FAILING : step.bytes)
      if (!step.isGuard || !this.#expected.includes(step)) continue
      this.#guard = step
      this.#waiting = steps.slice(chunks.length)
      chunks.push(wire.FLUSH)
      break
    }
    return chunks.length === 1 ? chunks[0]! : Buffer.concat(chunks)
  }

  /** The answer to this Describe has other columns than the client knows. */
  noteOtherColumns(step: WireStep): void {
    if (step === this.#guard) this.#refused = this.#waiting[0]
  }

  /** The error that the client is to see for this step, if not the server's. */
  errorFor(step: WireStep | undefined): Buffer | undefined {
    return step !== undefined && step === this.#refused ? OTHER_COLUMNS : undefined
  }

  /** Call it when answers have been handled. */
  goOn(): void {
    if (this.#guard === undefined || this.#expected.includes(this.#guard)) return
    const steps = this.#waiting
    this.#guard = undefined
    this.#waiting = []
    this.send(steps)
  }
}
