/**
 * Remembers positions of the primary by wall clock time. A position that was sampled after some time includes every commit
 * that was acknowledged by then (`session/timed-floor.ts`).
 *
 * `PrimaryLog` cannot serve for this. It is cleared after each idle period, and its monotonic clock may stand still while a
 * serverless platform freezes the process, which would make an old position look recent.
 */
import type { Position } from '../position/position.js'
import type { Clock } from '../support/clock.js'
import type { Cluster } from './cluster.js'

const CAPACITY = 512
/** Thinning keeps the gap between two samples below this part of their age. */
const GAP_PER_AGE = 1 / 6

interface Sample {
  /** When the position query was sent, in milliseconds since 1970. Never later than the true time by this host's clock. */
  readonly at: number
  readonly position: Position
}

export class PrimarySamples {
  readonly #cluster: Cluster
  readonly #clock: Clock
  /** Ordered by time, and each position includes the earlier ones. */
  #samples: Sample[] = []
  #locatedAt = Number.NEGATIVE_INFINITY
  /** The wall clock minus the monotonic clock, at the last sample. */
  #clockOffset: number

  constructor(cluster: Cluster, clock: Clock) {
    this.#cluster = cluster
    this.#clock = clock
    this.#clockOffset = clock.wallNow() - clock.now()
    cluster.onChange(() => this.#sample())
  }

  /**
   * The oldest known position of the present primary that was sampled after `time`, in milliseconds since 1970. `queried` is a
   * position that the caller has got after that time. It stands in if the clock was set back, but a failover ends it like a sample.
   */
  after(time: number, queried?: Position): Position | undefined {
    const samples = this.#samples
    let low = 0
    let high = samples.length
    while (low < high) {
      const middle = (low + high) >>> 1
      // `time` is rounded down to a whole millisecond.
      if (samples[middle]!.at < time + 1) low = middle + 1
      else high = middle
    }

    return this.#ifPresent(samples[low]?.position) ?? this.#ifPresent(queried)
  }

  #ifPresent(position: Position | undefined): Position | undefined {
    return position?.entries.every(({ lineage }) => this.#cluster.isWritten(lineage)) ? position : undefined
  }

  #sample(): void {
    const { primary, numbering, isIncomplete } = this.#cluster
    // While the choice of the primary is open, its GTID set is older than its last answer.
    const locatedAt = numbering?.term?.last.sentAt ?? primary?.position.locatedAt
    if (isIncomplete || locatedAt === undefined || locatedAt <= this.#locatedAt) return

    const position = this.#cluster.polledPosition
    if (position === undefined) return

    this.#locatedAt = locatedAt

    // If the wall clock has jumped ahead, the query may have been sent before a freeze, and its answer read after it.
    const earlierOffset = this.#clockOffset
    this.#clockOffset = this.#clock.wallNow() - this.#clock.now()
    this.#add({ at: locatedAt + Math.min(earlierOffset, this.#clockOffset), position })
  }

  /** Drops the samples that a failover, a restore or a clock that was set back has made invalid. */
  #add(sample: Sample): void {
    const samples = this.#samples
    const isInvalid = ({ at, position }: Sample) => at > sample.at || !sample.position.includes(position)
    while (samples.length > 0 && isInvalid(samples.at(-1)!)) samples.pop()

    samples.push(sample)
    if (samples.length > CAPACITY) this.#thin(sample.at)
  }

  /** Dropping a sample is safe, because the next one includes it. */
  #thin(now: number): void {
    let keptAt = Number.NEGATIVE_INFINITY
    const kept = this.#samples.filter(({ at }, index, samples) => {
      const next = samples[index + 1]
      if (next !== undefined && next.at - keptAt <= (now - next.at) * GAP_PER_AGE) return false
      keptAt = at
      return true
    })
    this.#samples = kept.slice(-CAPACITY)
  }
}
