/**
 * Tells the proxy whether a replica is overloaded. Polls cannot show that, because an overloaded server answers them at once.
 *
 * A slow read proves nothing: a report is slow on every server. So a statement is compared only with itself. After several
 * slow runs in a row, one run goes to another server as a *probe*. It shows a gain if it takes less than half of the fastest
 * of those runs. Only after several gains does the statement move. One quick run on the replica discards the evidence, since
 * the time may depend on the parameters.
 */
import { RecentMap } from '../support/recent-map.ts'

const SLOW_MS = 200
const QUICK_MS = 100
const RUNS_PER_PROBE = 4
const RUNS_AFTER_NO_GAIN = 100
const GAINS_NEEDED = 4
/** One of so many runs stays, to show when the replica has recovered. */
const MOVES_PER_RECHECK = 20
/** All probes together are at most this share of the replica's reads. A few can be saved up. */
const PROBE_SHARE = 1 / 100
const SAVED_PROBES = 6
/** An overload ends this long after the last gain. */
const OVERLOAD_MS = 5_000
/** Statements are forgotten this long after the replica's last slow read. */
const MEMORY_MS = 60_000
const MAX_STATEMENTS = 256

/** Names a read's statement without its values. It is called only if the replica has had slow reads lately. */
export type StatementKey = () => string

interface SlowStatement {
  fastestMs: number
  runsUntilProbe: number
  gains: number
  moves: number
}

export class ReadTimes {
  #slow: RecentMap<string, SlowStatement> | undefined
  #slowAt = Number.NEGATIVE_INFINITY
  #overloadedUntil = Number.NEGATIVE_INFINITY
  #probes = SAVED_PROBES

  isSlow(statement: StatementKey): boolean {
    return this.#slow?.peek(statement()) !== undefined
  }

  /** Decides whether the statement's next run should go to another server, and counts a probe as spent. */
  decide(statement: StatementKey, now: number): 'move' | 'probe' | 'stay' {
    const slow = this.#slow?.peek(statement())
    if (slow === undefined) return 'stay'

    // Once one statement has proven the overload, one gain is enough for each of the others.
    const isOverloaded = now < this.#overloadedUntil
    if (isOverloaded && slow.gains > 0) return ++slow.moves % MOVES_PER_RECHECK === 0 ? 'stay' : 'move'
    if (slow.runsUntilProbe > 0 || (!isOverloaded && this.#probes < 1)) return 'stay'

    if (!isOverloaded) this.#probes--
    slow.runsUntilProbe = RUNS_PER_PROBE
    return 'probe'
  }

  /** A read has ended on this replica. */
  note(statement: StatementKey, tookMs: number, now: number): void {
    this.#probes = Math.min(SAVED_PROBES, this.#probes + PROBE_SHARE)
    if (now - this.#slowAt > MEMORY_MS) this.#slow = undefined
    if (tookMs < QUICK_MS) return void this.#slow?.delete(statement())

    const slow = this.#slow?.get(statement()) ?? { fastestMs: tookMs, runsUntilProbe: RUNS_PER_PROBE, gains: 0, moves: 0 }
    slow.fastestMs = Math.min(slow.fastestMs, tookMs)
    if (tookMs < SLOW_MS) return

    slow.runsUntilProbe--
    this.#slowAt = now
    this.#slow ??= new RecentMap(MAX_STATEMENTS)
    this.#slow.set(statement(), slow)
  }

  /** A read that has left this replica has ended elsewhere. Returns whether it proves an overload. */
  noteMoved(statement: StatementKey, tookMs: number, now: number): boolean {
    const slow = this.#slow?.peek(statement())
    if (slow === undefined) return false

    if (tookMs >= slow.fastestMs / 2) {
      slow.gains = Math.max(0, slow.gains - 2)
      if (slow.gains === 0) slow.runsUntilProbe = RUNS_AFTER_NO_GAIN
      return false
    }

    slow.gains = Math.min(2 * GAINS_NEEDED, slow.gains + 1)
    if (slow.gains < GAINS_NEEDED) return false
    this.#overloadedUntil = now + OVERLOAD_MS
    return true
  }
}
