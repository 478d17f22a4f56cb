/**
 * Writes this region's position into a replicated table. By these rows, other regions know which writes of this region
 * have reached them: see `region-rows.ts`.
 */

import { inBackground } from '../../core/context/in-background.ts'
import type { PositionEntry } from '../../core/position/position.ts'
import type { Clock, Timer } from '../../core/time/clock.ts'
import { settleWithin } from '../../core/time/settle-within.ts'
import type { RegionRows } from './region-rows.ts'

/**
 * The shortest time between two rows of this process with the region's position. Such a row follows each write within
 * this time. Milliseconds.
 */
const MARK_EVERY_MS = 50
/** The pause after a row that could not be written. */
const RETRY_MS = 1_000
const BEGIN_TIMEOUT_MS = 2_000
const unrecordedWarning = (cause: unknown) =>
  `other regions cannot be told where this one is, because its position could not be written to tidemark_regions: ${cause instanceof Error ? cause.message : cause}. Tidemark will retry. If a privilege is missing: GRANT SELECT, INSERT, DELETE ON tidemark_regions TO the application's user`

export class OwnLog {
  readonly #rows: RegionRows
  readonly #clock: Clock
  readonly #warn: (message: string, cause: unknown) => void
  readonly #begun = new Map<string, Promise<void>>()
  /** This region's histories to which writes may go. */
  readonly #open = new Set<string>()
  /** The histories whose first row must be written before the next row with a position. */
  readonly #withoutFirstRow = new Set<string>()
  /** The newest write. */
  #newest: PositionEntry | undefined
  #timer: Timer | undefined
  #markedAt = Number.NEGATIVE_INFINITY
  #isClosed = false

  constructor(rows: RegionRows, clock: Clock, warn: (message: string, cause: unknown) => void) {
    this.#rows = rows
    this.#clock = clock
    this.#warn = warn
  }

  /**
   * Writes the first row of a new history (the region's log since a promotion). Nothing else may be written to the
   * history before that. Returns `undefined` when the row is there already. Otherwise the promise settles when the row
   * has been written, or could not be.
   */
  begin(timeline: string): Promise<void> | undefined {
    if (this.#open.has(timeline)) return undefined
    let begun = this.#begun.get(timeline)
    if (begun === undefined) {
      begun = this.#begin(timeline).finally(() => this.#begun.delete(timeline))
      this.#begun.set(timeline, begun)
    }
    return begun
  }

  /** Makes sure that a row with the write's position is written soon. Call it after each write. */
  wrote(entry: PositionEntry): void {
    // The positions of concurrent writes may come in another order.
    const isOlder = this.#newest?.lineage === entry.lineage && this.#newest.offset > entry.offset
    if (!isOlder) this.#newest = entry
    if (this.#timer !== undefined) return
    const waitMs = Math.max(0, this.#markedAt + MARK_EVERY_MS - this.#clock.now())
    this.#timer = this.#clock.setTimer(() => void inBackground(() => this.#mark(entry)), waitMs, { keepAlive: true })
  }

  /**
   * Makes sure that a row with the position `entry`, or a later one, will be written soon. Returns at once. A row that
   * cannot be written is tried again once a second, until `close`.
   */
  announce(entry: PositionEntry): void {
    if (!this.#open.has(entry.lineage)) this.#withoutFirstRow.add(entry.lineage)
    this.wrote(entry)
  }

  close(): void {
    this.#isClosed = true
    this.#timer?.cancel()
  }

  /**
   * Writes a history's first row into the replicated table of positions (`region-rows.ts`). If that fails, the
   * application goes on writing without the row. Then other regions cannot tell which writes of this history have
   * reached them. For users who travel there, reads then go to this region. This process tries again once a second.
   *
   * **The remaining risk:** the row is written later, after other writes. After a failover, another region
   * may skip those writes (`region-rows.ts` says why), but get the row. It then counts the skipped writes as arrived.
   */
  async #begin(timeline: string): Promise<void> {
    const begun = await settleWithin(this.#clock, BEGIN_TIMEOUT_MS, () => this.#rows.begin(timeline))
    if ('cause' in begun) {
      this.#withoutFirstRow.add(timeline)
      this.#warn(unrecordedWarning(begun.cause), begun.cause)
    }
    this.#open.add(timeline)
  }

  /**
   * Writes a row with the region's present position, for `first` and all later writes. `first` is the first write of
   * this process since its last row. If another process has written a row since `first`, that row is enough, and this
   * process writes none.
   */
  async #mark(first: PositionEntry): Promise<void> {
    this.#markedAt = this.#clock.now()
    const marked = await this.#writeRow(first).catch(() => {
      this.#markedAt += RETRY_MS
      return undefined
    })
    this.#timer = undefined
    const newest = this.#newest!
    const isMarked = marked !== undefined && newest.lineage === first.lineage && newest.offset <= marked
    if (!isMarked && !this.#isClosed) this.wrote(newest)
  }

  async #writeRow({ lineage, offset }: PositionEntry): Promise<bigint | undefined> {
    if (this.#withoutFirstRow.has(lineage)) {
      await this.#rows.begin(lineage)
      this.#withoutFirstRow.delete(lineage)
      this.#open.add(lineage)
    }
    return this.#rows.mark(lineage, offset)
  }
}
