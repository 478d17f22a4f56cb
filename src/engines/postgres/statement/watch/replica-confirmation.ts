/**
 * Lets a replica compute the fingerprint in the primary's place. Any commit may have been a migration, so under steady
 * writes each process needs the fingerprint twice per second.
 *
 * **Why a replica's answer counts.** A standby has the primary's catalog rows, with the same `xmin`, but it may lack the
 * latest migration. So the order is:
 *
 * 1. The primary reports its position, after the snapshot that caused the check. That position includes every commit
 *    that the snapshot sees.
 * 2. The replica reports that it has applied this position, on the same timeline.
 * 3. The replica computes the fingerprint on the same connection, so it cannot have restarted in between.
 *
 * **A replica can only confirm.** After a mismatch, an error or a timeout, the primary computes the fingerprint within the
 * same check. Waiting cannot hide a migration, because certainty is counted from the start of a check.
 */
import type { Observation } from '../../../../core/position/timeline.ts'
import type { Clock } from '../../../../core/time/clock.ts'
import { settleWithin } from '../../../../core/time/settle-within.ts'
import { codeOf } from '../catalog/error-code.ts'
import { CONFIRMATION_SETTINGS, type FingerprintRow } from './fingerprint-query.ts'
import type { CatalogSource, Fingerprint, MonitorSession } from './knowledge.ts'

/** The pause before a replica that lacks the position is asked again. */
const RETRY_MS = 30
/** The pauses after consecutive attempts that confirmed nothing. The last one repeats. */
const PAUSES_MS = [0, 0, 1_000, 2_000, 5_000, 10_000]
/** The same after consecutive statement timeouts. Each is an error in the replica's log, but a single one may be a brief lock. */
const PAUSES_AFTER_TIMEOUT_MS = [0, 1_000, 5_000, 20_000, 60_000, 300_000]
const QUERY_CANCELED = '57014'
/** A fingerprint of more objects would delay the replica's polls, which reads and writes wait for. */
const MAX_OBJECTS = 1_000

export class ReplicaConfirmation {
  readonly #clock: Clock
  readonly #sources: () => readonly CatalogSource[]
  /** Selects the replica. It starts at random to spread a fleet's checks, and moves on after each miss. */
  #choice: number | undefined
  #misses = 0
  #timeouts = 0
  #retryAt = Number.NEGATIVE_INFINITY
  #attempt: AbortController | undefined

  /** `sources` returns the usable servers. */
  constructor(clock: Clock, sources: () => readonly CatalogSource[]) {
    this.#clock = clock
    this.#sources = sources
  }

  /** Whether a replica with all of the primary's commits has this fingerprint. Resolves by `deadline`, and never rejects. */
  async confirms(primary: CatalogSource, expected: Fingerprint, deadline: number): Promise<boolean> {
    const now = this.#clock.now()
    if (now >= deadline || now < this.#retryAt || expected.objects > MAX_OBJECTS) return false
    const replicas = this.#sources().filter(({ node }) => node.role === 'replica')
    if (replicas.length === 0) return false

    this.#choice ??= Math.floor(this.#clock.random() * replicas.length)
    const replica = replicas[this.#choice % replicas.length]!
    this.#attempt = new AbortController()
    const { signal } = this.#attempt
    const query = () => this.#queryReplica(primary, replica, expected.select, signal)
    const answer = await settleWithin(this.#clock, deadline - now, query, { keepAlive: false, signal })
    this.cancel()

    if ('value' in answer && answer.value === expected.sum) {
      this.#misses = 0
      this.#timeouts = 0
      return true
    }
    this.#choice++
    this.#pause(PAUSES_MS, this.#misses++)
    return false
  }

  /** Ends the attempt in flight, which then confirms nothing and sends no further query. */
  cancel(): void {
    this.#attempt?.abort()
  }

  #pause(pausesMs: readonly number[], earlierFailures: number): void {
    const pauseMs = pausesMs[Math.min(earlierFailures, pausesMs.length - 1)]!
    this.#retryAt = Math.max(this.#retryAt, this.#clock.now() + pauseMs)
  }

  /** Resolves to the replica's fingerprint, once the replica has the primary's present position. */
  async #queryReplica(
    primary: CatalogSource,
    replica: CatalogSource,
    select: string,
    signal: AbortSignal,
  ): Promise<bigint | undefined> {
    const fence = await primary.onMonitor?.(session => session.locate())
    if (fence?.role !== 'primary' || fence.incarnation !== primary.node.incarnation) return undefined

    const queryIfCaughtUp = async (session: MonitorSession) => {
      signal.throwIfAborted()
      const seen = await session.locate()
      // Only the incarnation that the monitor has seen is known to belong to the cluster.
      if (seen.incarnation !== replica.node.incarnation || !includes(seen, fence)) return []
      signal.throwIfAborted()
      return session.query<FingerprintRow>({ settings: CONFIRMATION_SETTINGS, select }).catch(error => {
        // This error may arrive after the attempt has given up.
        if (codeOf(error) === QUERY_CANCELED) this.#pause(PAUSES_AFTER_TIMEOUT_MS, this.#timeouts++)
        throw error
      })
    }
    while (!signal.aborted) {
      const [row] = (await replica.onMonitor?.(queryIfCaughtUp)) ?? []
      if (row !== undefined) return BigInt(row.sum)
      await new Promise<void>(resolve => this.#clock.setTimer(resolve, RETRY_MS))
    }
    return undefined
  }
}

function includes(seen: Observation, fence: Observation): boolean {
  const isSameTimeline = seen.system === fence.system && seen.epoch !== undefined && seen.epoch === fence.epoch
  return isSameTimeline && seen.applied !== undefined && fence.applied !== undefined && seen.applied >= fence.applied
}
