/** Remembers which writes of other regions have arrived in this region, and waits for those that have not. */
import { Position } from '../../core/position/position.ts'
import type { Clock } from '../../core/time/clock.ts'
import { settleWithin } from '../../core/time/settle-within.ts'
import type { Arrived, RegionRows } from './region-rows.ts'

/** How often the primary is asked which writes have arrived, while a request waits for them. Milliseconds. */
const QUERY_EVERY_MS = 10
/**
 * How long to wait until the primary says which writes have arrived. Milliseconds. Without this limit, a lock on the
 * table of positions or a dead connection would stop every user who comes from another region.
 */
const ANSWER_MS = 2_000
const REMEMBERED = 100

export class Arrivals {
  readonly #rows: Pick<RegionRows, 'arrived'>
  readonly #clock: Clock
  /** The primary's answers to the internal query for arrived writes, the oldest first. Each one includes the one before. */
  #known: Arrived[] = []
  #querying: Promise<void> | undefined
  /** For each log of another region that a request has waited for in vain: how much of it had arrived then. */
  readonly #inVain = new Map<string, bigint | undefined>()

  constructor(rows: Pick<RegionRows, 'arrived'>, clock: Clock) {
    this.#rows = rows
    this.#clock = clock
  }

  /**
   * Returns a position of this region that includes all writes up to `remote`, which is a position of other regions.
   * `undefined`: these writes are not known to have arrived.
   *
   * `present`: the history that this region writes now. Positions in an older history do not count, because a failover
   * may have lost what they include.
   */
  find(remote: Position, present: string | undefined): Position | undefined {
    return this.#known.find(({ logs, here }) => here.offsetIn(present ?? '') !== undefined && logs.includes(remote))?.here
  }

  /**
   * The newest known position of this region. It includes every write of other regions that is known to have arrived.
   * `present`: the history that this region writes now. Only positions in this history count. Zero if none is known.
   */
  latest(present: string | undefined): Position {
    return this.#known.findLast(({ here }) => here.offsetIn(present ?? '') !== undefined)?.here ?? Position.zero
  }

  /** Remembers that the writes up to `remote` have not arrived in time for a request. */
  waitedInVain(remote: Position): void {
    for (const { lineage } of remote.without(this.#arrived).entries) this.#inVain.set(lineage, this.#arrived.offsetIn(lineage))
  }

  /**
   * Whether replication from another region seems to stand still: a request has waited in vain for some write up to
   * `remote`, and nothing has come from there since.
   */
  standsStill(remote: Position): boolean {
    const isStill = (timeline: string) =>
      this.#inVain.has(timeline) && this.#inVain.get(timeline) === this.#arrived.offsetIn(timeline)
    return remote.without(this.#arrived).entries.some(({ lineage }) => isStill(lineage))
  }

  /**
   * Waits until all writes up to `remote` have arrived, or `isOver` returns true. Asks the primary again and again.
   * Resolves to a position as {@link find} does. Never rejects.
   */
  async until(remote: Position, present: () => string | undefined, isOver: () => boolean): Promise<Position | undefined> {
    for (;;) {
      await this.refresh()
      const here = this.find(remote, present())
      if (here !== undefined || isOver()) return here
      await new Promise<void>(resolve => this.#clock.setTimer(resolve, QUERY_EVERY_MS, { keepAlive: true }))
    }
  }

  /** The part of `remote` that is not known to have arrived. */
  missingOf(remote: Position): Position {
    return remote.without(this.#arrived)
  }

  get #arrived(): Position {
    return this.#known.at(-1)?.logs ?? Position.zero
  }

  /** Asks the primary which writes have arrived. All waiting requests share one internal query. Never rejects. */
  refresh(): Promise<void> {
    this.#querying ??= settleWithin(this.#clock, ANSWER_MS, () => this.#rows.arrived()).then(answer => {
      this.#querying = undefined
      // If the primary did not answer, it is asked again.
      if ('value' in answer) this.#learn(answer.value)
    })
    return this.#querying
  }

  #learn(arrived: Arrived): void {
    const last = this.#known.at(-1)
    const isOfSameHistory = last?.here.entries[0]?.lineage === arrived.here.entries[0]?.lineage
    if (isOfSameHistory && last?.logs.includes(arrived.logs)) return
    this.#known.push(arrived)
    if (this.#known.length > REMEMBERED) this.#known.shift()
  }
}
