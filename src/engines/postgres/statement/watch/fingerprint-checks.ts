/**
 * Chooses the connection for each check of the fingerprint, and backs off when checks fail.
 *
 * A check normally follows the monitor's poll, or uses the `directUrl`, and must be quick there. One of many objects, or one that
 * was not quick, runs on the connection for look-ups.
 *
 * Every read that lacks certainty asks for a check. So without a pause after a
 * failure, a slow catalog would keep a backend busy for ever.
 */
import type { Node } from '../../../../core/node/node.ts'
import { describeError } from '../../../../core/support/describe-error.ts'
import type { Clock } from '../../../../core/time/clock.ts'
import { stopwatch } from '../../../../core/time/stopwatch.ts'
import { codeOf } from '../catalog/error-code.ts'
import { CHECK_SETTINGS, type FingerprintRow, LONG_CHECK_MS, LONG_CHECK_SETTINGS, QUICK_CHECK_MS } from './fingerprint-query.ts'
import { type CatalogSource, type Confirm, type Knowledge, queryPastPooler } from './knowledge.ts'

/** A check of more objects would delay the monitor. */
const MAX_QUICK_OBJECTS = 5_000
/** A check of more objects would delay the position queries on the direct connection, which reads wait for. */
const MAX_DIRECT_OBJECTS = 1_000
/** The pauses after failed checks, as multiples of the time that the check has taken. The last one repeats. */
const PAUSE_FACTORS = [0, 2, 4, 8, 20]
const MAX_PAUSE_MS = 60_000
const LOG_AFTER = 3
const QUERY_CANCELED = '57014'
/** The SQLSTATEs of a failed query, without those of a lost connection. */
const QUERY_FAILED = /^(?!08|57P)[\dX][\dA-Z]{4}$/

export class FingerprintChecks {
  readonly #clock: Clock
  readonly #warn: (message: string, cause?: unknown) => void
  #isSlow = false
  #failed: { readonly node: Node; readonly times: number; readonly retryAt: number } | undefined

  constructor(clock: Clock, warn: (message: string, cause?: unknown) => void) {
    this.#clock = clock
    this.#warn = warn
  }

  /** As `Knowledge.matches`, but never rejects. `undefined`: no answer. `countsForMs`: a later answer gives no certainty. */
  async run(
    known: Knowledge,
    source: CatalogSource,
    isAfterDdl: boolean,
    countsForMs: number,
    confirm: Confirm,
  ): Promise<boolean | undefined> {
    if (this.#failed?.node !== source.node) this.#failed = undefined
    else if (this.#clock.now() < this.#failed.retryAt) return undefined
    const stop = stopwatch(this.#clock)
    try {
      const matches = await known.matches(source, isAfterDdl, select => this.#query(source, select, known.objects), confirm)
      const tookMs = stop()
      if (tookMs < countsForMs) this.#failed = undefined
      else this.#noteFailure(source.node, tookMs, new Error(`a check has taken ${Math.round(tookMs)} ms`))
      return matches
    } catch (cause) {
      const tookMs = stop()
      // Without a connection, a check costs nothing. The connection's owner tells of that.
      if (tookMs >= QUICK_CHECK_MS || QUERY_FAILED.test(codeOf(cause))) this.#noteFailure(source.node, tookMs, cause)
      return undefined
    }
  }

  async #query(source: CatalogSource, select: string, objects: number): Promise<readonly FingerprintRow[]> {
    if (!this.#isSlow && objects <= MAX_QUICK_OBJECTS) {
      try {
        // Parsing and planning it cost the server more than running it.
        const kept = { settings: CHECK_SETTINGS, select }
        const text = CHECK_SETTINGS + select
        return await (objects <= MAX_DIRECT_OBJECTS ? queryPastPooler(source, text, kept) : source.queryBehindMonitor(text, kept))
      } catch (error) {
        if (codeOf(error) !== QUERY_CANCELED) throw error
      }
    }

    const queriedAt = this.#clock.now()
    try {
      return await source.queryMany(query => query<FingerprintRow>(LONG_CHECK_SETTINGS + select), LONG_CHECK_MS, {
        keepAlive: false,
      })
    } finally {
      this.#isSlow = this.#clock.now() - queriedAt >= QUICK_CHECK_MS
    }
  }

  #noteFailure(node: Node, tookMs: number, cause: unknown): void {
    const times = (this.#failed?.times ?? 0) + 1
    const pauseMs = Math.min(MAX_PAUSE_MS, tookMs * PAUSE_FACTORS[Math.min(times, PAUSE_FACTORS.length) - 1]!)
    this.#failed = { node, times, retryAt: this.#clock.now() + pauseMs }
    if (times !== LOG_AFTER) return
    this.#warn(
      `reads of views, functions and policies run on the primary, because the catalog cannot be checked: ${describeError(cause)}`,
      cause,
    )
  }
}
