/**
 * Finds the messages of the primary that may tell a client of a commit. With commit wait or a token, they are held.
 *
 * The proxy does not know where a text commits: procedures do, and a text may fail behind its COMMIT. A write that fails
 * or changes nothing may tell of another client's row. So after anything but a plain read, every end of a statement
 * outside a transaction block is held, and so is the end of the block. Inside the block nothing is, since it has locks.
 * A notification tells of another client's commit.
 */
import type { WireStep } from '../../backend/wire/step.ts'
import { BACK, HEADER_BYTES, STATUS } from '../../wire/index.ts'

export class CommitGate {
  /** What the session has run since it was last idle, if more than plain reads. */
  write: WireStep['write']
  #isInBlock = false
  #due: WireStep['write']
  /** What the last hold is for, while it covers the bytes that have arrived. */
  #covered: WireStep['write']

  /** Whether the end of the running statement may be a commit. */
  get mayCommit(): boolean {
    return this.write !== undefined && !this.#isInBlock
  }

  /** Call it for each message but rows, in their order. Returns whether a hold must begin before this one. */
  isEnd(bytes: Buffer, at: number, step: WireStep | undefined): boolean {
    if (step?.write !== undefined && this.write !== 'waits') this.write = step.write
    this.#due = bytes[at] === BACK.notification ? 'waits' : this.write
    // A COMMIT that fails has ended the block. Drivers report its error before ReadyForQuery tells that.
    if (bytes[at] === BACK.error && step?.shape?.commits) this.#isInBlock = false
    const isEnd = this.#endsCommit(bytes, at) && this.#due !== undefined
    return isEnd && this.#covered !== this.#due && this.#covered !== 'waits'
  }

  /** Begins the hold. It covers all that has arrived with this message. Returns whether it is to wait for the replicas. */
  begin(): boolean {
    this.#covered = this.#due
    return this.#due === 'waits'
  }

  /** Everything that has arrived has been handled. */
  onProgress(): void {
    this.#covered = undefined
  }

  #endsCommit(bytes: Buffer, at: number): boolean {
    const type = bytes[at]
    if (type === BACK.readyForQuery) {
      this.#isInBlock = bytes[at + HEADER_BYTES] !== STATUS.idle
      if (!this.#isInBlock) this.write = undefined
      return !this.#isInBlock
    }

    if (type === BACK.commandComplete) {
      const tag = bytes.toString('latin1', at + HEADER_BYTES, at + bytes.readInt32BE(at + 1))
      if (tag === 'BEGIN' || tag === 'START TRANSACTION') this.#isInBlock = true
      // ROLLBACK TO has the tag of ROLLBACK. ReadyForQuery will tell.
      if (tag === 'COMMIT' || tag === 'PREPARE TRANSACTION') this.#isInBlock = false
    }

    return type === BACK.notification || (!this.#isInBlock && (type === BACK.commandComplete || type === BACK.error))
  }
}
