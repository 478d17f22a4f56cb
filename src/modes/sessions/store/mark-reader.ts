/** Rules 2 to 4 of `store-mark.ts`: finds out whether the token store can be trusted, and from which position on. */

import { inBackground } from '../../../core/context/in-background.ts'
import { Position } from '../../../core/position/position.ts'
import { describeError } from '../../../core/support/describe-error.ts'
import { isWithin, LONG_AGO, type Moment, momentOf } from '../../../core/time/moment.ts'
import { settleWithin } from '../../../core/time/settle-within.ts'
import { LEASE_MS, type Mark, type MarkContext, RENEW_MS, termOf, UNAVAILABLE } from './store-mark.ts'

/** A single failed query is normal when the primary restarts. */
const FAILURES_TO_LOG = 3
/** A crash or a failover removes the row once. */
const RESETS_TO_LOG = 10
const KEEPS_RESETTING =
  'the token store is not trusted, because its mark on the primary keeps being reset. On MySQL, this happens while the primary applies transactions from another server'

interface MarkReading {
  readonly sent: Moment
  readonly term?: string
  readonly floor?: Position | undefined
}

export class MarkReader {
  readonly #context: MarkContext
  #last: MarkReading = { sent: LONG_AGO }
  #refreshing: Promise<void> | undefined
  /** Spares a new floor for each query if this process cannot save it in the row. */
  #ownFloor: { readonly version: string; readonly position: Position } | undefined
  #failures = 0
  /** How many queries in a row have found no row. */
  #resets = 0
  #hasLoggedDistrust = false

  constructor(context: MarkContext) {
    this.#context = context
  }

  /**
   * A position that includes every write that was acknowledged before this call, and that the store lacks. `undefined`: only
   * the primary's current position is known to do so. A busy process refreshes the answer early, and does not wait. Never rejects.
   */
  async floor(): Promise<Position | undefined> {
    const { clock, cluster } = this.#context
    const now = momentOf(clock)

    if (!this.#hasAnswer(RENEW_MS, now) && cluster.writable) this.#refreshing ??= inBackground(() => this.#refresh())
    if (!this.#hasAnswer(LEASE_MS, now) && this.#failures === 0) await this.#refreshing

    return this.#hasAnswer(LEASE_MS, now) ? this.#last.floor : undefined
  }

  #hasAnswer(maxAgeMs: number, now: Moment): boolean {
    return isWithin(maxAgeMs, this.#last.sent, now) && this.#last.term === termOf(this.#context.cluster)
  }

  async #refresh(): Promise<void> {
    const { clock, cluster, log } = this.#context
    const sent = momentOf(clock)
    const term = termOf(cluster)

    const answer = await settleWithin(clock, LEASE_MS, () => this.#readFloor(), { skipsStandstill: true })
    this.#refreshing = undefined
    this.#last = { sent, term, floor: 'value' in answer ? answer.value : undefined }

    if ('value' in answer) this.#failures = 0
    else if (++this.#failures === FAILURES_TO_LOG) {
      log.warn(`the token store is not trusted, because its mark on the primary cannot be read: ${describeError(answer.cause)}`)
    }
  }

  async #readFloor(): Promise<Position | undefined> {
    const found = await this.#context.row.read()
    if (found !== undefined) this.#resets = 0

    const mark = found ?? (await this.#replaceMissingRow())
    if (mark === UNAVAILABLE) return Position.zero
    if (mark === undefined) return undefined

    this.#logChange(mark)
    if (!mark.isOver) return undefined
    return this.#knownFloor(mark) ?? this.#takeFloor(mark)
  }

  /**
   * A process that may not set the row takes a floor of its own, because the lost row may have been a mark. If it waited for
   * another process to set the row, it might never trust the store again.
   */
  async #replaceMissingRow(): Promise<Mark | undefined> {
    const { row, cluster, log } = this.#context
    const answer = await row.set('')
    if (answer === UNAVAILABLE) return { version: termOf(cluster), isOver: true, writer: '', floor: undefined }

    if (++this.#resets === RESETS_TO_LOG) log.warn(KEEPS_RESETTING)
    return undefined
  }

  /** A floor from another timeline, as in a restored dump, says nothing about this primary. */
  #knownFloor({ version, floor }: Mark): Position | undefined {
    const own = this.#ownFloor?.version === version ? this.#ownFloor.position : undefined
    return [own, floor].find(each => each?.entries.every(({ lineage }) => this.#context.cluster.isWritten(lineage)))
  }

  async #takeFloor({ version }: Mark): Promise<Position | undefined> {
    const position = await this.#context.latestPosition()
    if (position === undefined) return undefined

    this.#ownFloor = { version, position }
    // Without a saved floor, each process takes its own.
    this.#context.row.saveFloor(version, position).catch(() => {})
    return position
  }

  #logChange({ isOver, writer }: Mark): void {
    const { log } = this.#context
    if (isOver && this.#hasLoggedDistrust) {
      this.#hasLoggedDistrust = false
      log.info('the token store is trusted again')
    } else if (!isOver && writer !== '' && !this.#hasLoggedDistrust) {
      this.#hasLoggedDistrust = true
      log.warn(
        `the token store is not trusted, because ${writer} cannot store positions in it. Reads of known users first query the position of the primary`,
      )
    }
  }
}
