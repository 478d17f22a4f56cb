/**
 * Decides when a process must leave the primary's log alone, because reading it would cost the primary too much.
 *
 * Every process has the primary decode the log for itself. So an import would cost the primary more to decode than to run, and
 * a process with only cheap reads, or with few reads per commit, would add more work than it moves to replicas.
 *
 * At little lag, replicas serve most reads anyway, so the log saves little. That says nothing about a greater lag. A rest after a
 * loss therefore ends once the last second's average lag has doubled. Each such end doubles the bound again, so a lag that only
 * wavers ends few rests.
 */

const RECORDS_PER_SECOND = 2_500
const BURST_RECORDS = 25_000
/** The cost and the savings are compared after the log has been followed for this long. Milliseconds. */
const WINDOW_MS = 10_000
/** A window ends at once when it has lost this much. Milliseconds. */
const MAX_LOSS_MS = 100
/** Fewer looks prove no such loss: the first one on a connection is slow, and so is any on a busy server. */
const MIN_LOOKS = 100
/** A longer time between two lookups is a gap in the traffic, and does not count for the window. Milliseconds. */
const LONGEST_GAP_MS = 1_000
/** The rests after consecutive windows that have saved too little. The last one repeats. */
const RESTS_MS = [10_000, 20_000, 40_000, 60_000] as const

/** A smaller lag ends no rest, since reads wait it out. Milliseconds. */
const LEAST_LAG_MS = 3
/** The lag is averaged over about this time. Milliseconds. */
const AVERAGED_MS = 1_000

const msToPayFor = (records: number): number => (1_000 * records) / RECORDS_PER_SECOND

export class LogBudget {
  readonly #lagMs: () => number
  #restsUntil = Number.NEGATIVE_INFINITY
  /** The end of the rest after a loss. */
  #pausedUntil = Number.NEGATIVE_INFINITY
  /** The greatest lag at which the log has saved too little since its last gain. Milliseconds. */
  #lostAtLagMs = 0
  #recentLag = { ms: 0, at: 0 }
  /** The time at which the records decoded so far are within the rate. */
  #paidAt = Number.NEGATIVE_INFINITY
  #spentAt = Number.NEGATIVE_INFINITY
  #window = { looks: 0, followedMs: 0, gainMs: 0, sumOfLags: 0 }
  #losses = 0

  /** `lagMs` returns the present replication lag. */
  constructor(lagMs: () => number) {
    this.#lagMs = lagMs
  }

  isResting(now: number): boolean {
    return now < this.#restsUntil || (now < this.#pausedUntil && !this.#endsPause(now))
  }

  rest(now: number, ms: number): void {
    this.#restsUntil = Math.max(this.#restsUntil, now + ms)
  }

  /** The primary has decoded `records`. Returns whether that begins a rest. */
  decoded(records: number, now: number): boolean {
    this.#paidAt = Math.max(this.#paidAt, now) + msToPayFor(records)
    const isExceeded = this.#paidAt - now > msToPayFor(BURST_RECORDS)
    if (isExceeded) this.rest(now, this.#paidAt - now)
    return isExceeded
  }

  /** A replica serves a read that would otherwise have kept the primary busy for `ms`. */
  saved(ms: number): void {
    this.#window.gainMs += ms
  }

  /** Reading a part of the log has kept the primary busy for `ms`. At the end of a window with a loss, a rest begins. */
  spent(ms: number, now: number): void {
    const window = this.#window
    const passedMs = Math.min(now - this.#spentAt, LONGEST_GAP_MS)
    window.looks++
    window.gainMs -= ms
    window.followedMs += passedMs
    window.sumOfLags += passedMs * this.#lagMs()
    this.#spentAt = now

    const isSteepLoss = window.looks >= MIN_LOOKS && window.gainMs <= -MAX_LOSS_MS
    if (window.followedMs < WINDOW_MS && !isSteepLoss) return

    this.#window = { looks: 0, followedMs: 0, gainMs: 0, sumOfLags: 0 }
    if (window.gainMs < 0) {
      this.#pausedUntil = now + this.#nextRestMs()
      this.#recentLag = { ms: window.sumOfLags / window.followedMs, at: now }
      this.#lostAtLagMs = Math.max(this.#lostAtLagMs, this.#recentLag.ms)
    } else {
      this.#losses = 0
      this.#lostAtLagMs = 0
    }
  }

  /** The log could not be read. Begins a rest that is longer than the one before. */
  failed(now: number): void {
    this.rest(now, this.#nextRestMs())
  }

  #nextRestMs(): number {
    return RESTS_MS[Math.min(this.#losses++, RESTS_MS.length - 1)]!
  }

  #endsPause(now: number): boolean {
    const lag = this.#recentLag
    lag.ms += (this.#lagMs() - lag.ms) * Math.min(1, (now - lag.at) / AVERAGED_MS)
    lag.at = now
    const boundMs = Math.max(2 * this.#lostAtLagMs, LEAST_LAG_MS)
    if (lag.ms <= boundMs) return false

    this.#lostAtLagMs = boundMs
    this.#pausedUntil = Number.NEGATIVE_INFINITY
    return true
  }
}
