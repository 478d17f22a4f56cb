/**
 * Tells from the times of its reads whether a replica is slow. Polls cannot show that: an overloaded server answers them at
 * once. A time runs from sending a read to its answer, so the wait within a burst does not count.
 *
 * **The doubt.** A read may be slow on any server. Moving such reads would only load the primary. So the reads that have
 * left the replica are timed, too. If they gain little, the replica does not count as slow for a while.
 */

const SLOW_MS = 200
/** A period is slow if this share of its reads is. Even a sick server answers small reads quickly. */
const SLOW_SHARE = 1 / 4
/** A period ends when it has both. */
const PERIOD = Object.freeze({ ms: 1_000, reads: 4 })
/** One lock, or one block of this process, can spoil a single period. */
const SLOW_PERIODS = 2
/** So many moved reads are judged together. */
const TRIAL_READS = 16
const EXCUSED_MS = 30_000

export class ReadTimes {
  #period = periodFrom(0)
  #answeredAt = Number.NEGATIVE_INFINITY
  #slowPeriods = 0
  #lastSlow = { share: 0, meanMs: 0 }
  #trial = { reads: 0, slow: 0 }
  #excusedUntil = Number.NEGATIVE_INFINITY

  /** The verdict lapses when no further answer comes, since the replica may have been idle. */
  isSlow(now: number): boolean {
    if (this.#slowPeriods < SLOW_PERIODS || now < this.#excusedUntil) return false
    return now - this.#answeredAt < PERIOD.ms + 2 * this.#lastSlow.meanMs
  }

  /** A read has ended on this replica. */
  note(sentAt: number, now: number): void {
    if (sentAt - this.#answeredAt > PERIOD.ms) {
      this.#period = periodFrom(sentAt)
      this.#slowPeriods = 0
    }
    const period = this.#period
    this.#answeredAt = now
    period.reads++
    if (now - sentAt > SLOW_MS) {
      period.slow++
      period.slowMs += now - sentAt
    }
    if (now - period.since < PERIOD.ms || period.reads < PERIOD.reads) return
    const share = period.slow / period.reads
    this.#slowPeriods = share < SLOW_SHARE ? 0 : this.#slowPeriods + 1
    if (this.#slowPeriods > 0) this.#lastSlow = { share, meanMs: period.slowMs / period.slow }
    this.#period = periodFrom(now)
  }

  /** A read that has left this replica has ended elsewhere. Returns `true` when a trial has shown that leaving pays. */
  noteMoved(sentAt: number, now: number): boolean {
    if (!this.isSlow(now)) return false
    const { share, meanMs } = this.#lastSlow
    if (now - sentAt > meanMs / 2) this.#trial.slow++
    if (++this.#trial.reads < TRIAL_READS) return false
    const pays = this.#trial.slow / TRIAL_READS < share / 2
    if (!pays) this.#excusedUntil = now + EXCUSED_MS
    this.#trial = { reads: 0, slow: 0 }
    return pays
  }
}

function periodFrom(since: number) {
  return { since, reads: 0, slow: 0, slowMs: 0 }
}
