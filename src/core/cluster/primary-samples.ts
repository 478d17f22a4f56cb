/**
 * Remembers positions of the primary by wall clock time. A position that was sampled after some time includes every commit
 * that was acknowledged by then (`floors/timed-floor.ts`).
 *
 * `PrimaryLog` cannot serve for this. It is cleared after each idle period, and its monotonic clock may stand still while a
 * serverless platform freezes the process, which would make an old position look recent.
 */
import type { Node } from '../node/node.ts'
import { Position } from '../position/position.ts'
import type { Clock } from '../time/clock.ts'
import type { Cluster } from './cluster.ts'

const CAPACITY = 512
/** Thinning keeps the gap between two samples below this part of their age. */
const GAP_PER_AGE = 1 / 6

export interface Sample {
  /** When the position query was sent, in milliseconds since 1970. Never later than the true time by this host's clock. */
  readonly at: number
  /** The same time on this process's monotonic clock. */
  readonly sentAt: number
  readonly position: Position
  /** The part of `position` that was flushed. */
  readonly durable: Position
  readonly node: Node
  readonly system: string | undefined
  /** Stays the same when the primary restarts, and changes with a failover. */
  readonly server: string | undefined
  readonly incarnation: string | undefined
}

/** All samples from before `present`, which does not include the last of them. */
export interface EndedSamples {
  readonly samples: readonly Sample[]
  readonly present: Sample
}

export class PrimarySamples {
  /** Called when a failover or a restore has made samples invalid. */
  onEnded: (ended: EndedSamples) => void = () => {}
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
    const { primary, numbering, isIncomplete, system, timeline, flushed } = this.#cluster
    // While the choice of the primary is open, its GTID set is older than its last answer.
    const locatedAt = numbering?.term?.last.sentAt ?? primary?.position.locatedAt
    if (isIncomplete || locatedAt === undefined || locatedAt <= this.#locatedAt) return

    const position = this.#cluster.polledPosition
    if (position === undefined || primary === undefined || timeline === undefined) return

    this.#locatedAt = locatedAt

    // If the wall clock has jumped ahead, the query may have been sent before a freeze, and its answer read after it.
    const earlierOffset = this.#clockOffset
    this.#clockOffset = this.#clock.wallNow() - this.#clock.now()
    const at = locatedAt + Math.min(earlierOffset, this.#clockOffset)

    const isFlushed = flushed === undefined || flushed >= (position.offsetIn(timeline) ?? 0n)
    const durable = isFlushed ? position : Position.at(timeline, flushed)
    const { incarnation } = primary
    const server = primary.position.executed?.server ?? timeline
    this.#add({ at, sentAt: locatedAt, position, durable, node: primary, system, server, incarnation })
  }

  /** Drops the samples that a failover, a restore or a clock that was set back has made invalid. */
  #add(sample: Sample): void {
    const samples = this.#samples
    const last = samples.at(-1)
    if (last !== undefined && !sample.position.includes(last.position)) this.onEnded({ samples: [...samples], present: sample })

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
