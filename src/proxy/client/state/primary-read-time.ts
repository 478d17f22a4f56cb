/**
 * Times one client's reads on the primary. The proxy forwards answers without following single statements, so it measures how long
 * the connection is busy, and gives each statement that was in flight an equal part.
 */
import type { Listed } from '../../../core/events/primary-statements.ts'
import { noteListedTime } from '../../../core/events/read-time.ts'
import type { Clock } from '../../../core/time/clock.ts'

/** A client that pipelines may keep its connection busy for good. */
const MAX_READS = 100

export class PrimaryReadTime {
  readonly #db: string
  readonly #clock: Clock
  readonly #reads: Listed[] = []
  #statements = 0
  #busySince = 0

  constructor(db: string, clock: Clock) {
    this.#db = db
    this.#clock = clock
  }

  /** Call it for each statement that is about to be sent. `read`: its entry in the list, if it is a read. */
  noteSent(read: Listed | undefined): void {
    if (this.#reads.length === MAX_READS) this.end()
    if (this.#statements++ === 0) this.#busySince = this.#clock.now()
    if (read !== undefined) this.#reads.push(read)
  }

  /** The primary has answered everything. */
  readonly end = (): void => {
    if (this.#reads.length > 0) this.#attribute((this.#clock.now() - this.#busySince) / this.#statements)
    this.#statements = 0
  }

  #attribute(durationMs: number): void {
    for (const read of this.#reads) noteListedTime(this.#db, read, durationMs)
    this.#reads.length = 0
  }
}
