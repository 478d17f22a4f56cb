/** Remembers where a MariaDB replica's binary log begins, so that polls need not read the log. */
import type { Clock } from '../../../../core/time/clock.ts'
import { isServerError } from '../../driver/driver-errors.ts'
import type { Row, RunQuery } from '../../server/internal-queries.ts'
import { type LogStart, queryLogStart } from '../../server/log-start.ts'
import { incarnationOf } from '../../server/positions.ts'

/** Only a reset of the log can settle a doubt that one search has left. */
const SEARCH_MS = 30_000
/** The monitor's user may have the privilege that the application's user lacks. */
const REFUSED_MS = 1_000

export class LogStartWatch {
  readonly #clock: Clock
  #last: { readonly incarnation: string; dueAt: number; start: LogStart | undefined } | undefined

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** `incarnation`: that of the server which has just answered. Another server at the same address has another log. */
  of(incarnation: string): LogStart | undefined {
    return this.#last?.incarnation === incarnation ? this.#last.start : undefined
  }

  /** Call it while the known start proves too little. It searches the log unless that was tried recently. */
  async refresh(query: RunQuery, row: Row): Promise<void> {
    const incarnation = incarnationOf(row)
    const now = this.#clock.now()
    if (this.#last?.incarnation === incarnation && now < this.#last.dueAt) return

    const last = { incarnation, dueAt: now + SEARCH_MS, start: this.of(incarnation) }
    this.#last = last
    const start = await queryLogStart(query, row, isServerError)
    if (start === undefined) last.dueAt = now + REFUSED_MS
    else last.start = start
  }
}
