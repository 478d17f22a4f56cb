/** The outcome of a read: where it was served and what was guaranteed. */
import type { Guarantee } from '../position/guarantee.ts'
import type { PrimaryReason } from './primary-reason.ts'

/**
 * Why a read fell back: the primary served it, or a rung with a weaker guarantee, although the ladder has an earlier
 * rung that would have spared the primary.
 */
export type FallbackReason =
  /**
   * No usable replica had applied the position that the read must see. Or a replica lacked a column, a table or
   * a right, which a recent migration may have created.
   */
  | 'behind'
  /**
   * The position of something that the session wrote or saw is not known. With `latest`: the primary did not tell its
   * position. So no replica can prove that it is new enough.
   */
  | 'uncertain'
  /** A failover may have lost one of the session's writes. */
  | 'possibly-lost'
  /** Something that the session has written or read in another region has not arrived in this one. */
  | 'other-region'
  /** No replica was usable, or every usable one failed this read. */
  | 'no-replica'
  /** The read had the guarantee `latest`, and there was no primary to say what it must see. */
  | 'no-primary'
  /** A replica refused the statement, because the statement writes. */
  | 'needs-primary'

/** How a read was served. Every read returns one. */
export interface Outcome {
  /** The name of the server that served the read, or `session-cache` if the value came from memory. */
  readonly node: string
  /** With `regions`: the name of the remote region that served the read. Absent if this region did. */
  readonly region?: string
  /**
   * The step of the routing strategy that served the read, such as `replica`, `wait`, `primary` or `stale`. `fastest` is
   * reported as `replica`, `wait` or `primary`.
   */
  readonly rung: string
  /** Why the read fell back to this rung. `undefined` if it did not, or if no earlier rung offloads the primary. */
  readonly fallback: FallbackReason | undefined
  /** Why the primary served the read, even if it could never have run elsewhere. `undefined` if another server served it. */
  readonly reason?: PrimaryReason | undefined
  /**
   * The result of waiting for a replica or for another region's writes, or `undefined` if the read did not have to wait.
   * `skipped` means that no server was expected to catch up in time.
   */
  readonly wait: 'succeeded' | 'timed-out' | 'skipped' | undefined
  /** How long the read waited for replication, in milliseconds. */
  readonly waitedMs: number
  /**
   * The guarantee that this read achieved. It is `eventual` in these cases:
   *
   * - the session requested no guarantee
   * - a rung of your ladder that gives a weaker guarantee served the read
   * - the middleware required the latest commits, but there was no primary
   * - one of the session's writes may be lost (see `possiblyLost`, which is not set in a transaction that may write)
   * - one of the session's writes may not have arrived from another region (`fallback` is `other-region`)
   */
  readonly guarantee: Guarantee | 'eventual'
  /** Whether a failover may have lost one of the session's writes. */
  readonly possiblyLost: boolean
  /**
   * An upper bound on the replication lag of the data that the read saw, in milliseconds. 0 for the primary, and `undefined`
   * if unknown.
   */
  readonly stalenessMs: number | undefined
  /**
   * Whether the freshest replica served the read because all replicas lagged by more than `maxLagMs`. Other users' writes
   * may be missing.
   */
  readonly tooOld: boolean
  /** How many servers failed or rejected the read before this one served it. */
  readonly reroutes: number
}

/** The result of a read together with its outcome. */
export interface Served<R> {
  readonly result: R
  readonly outcome: Outcome
}
