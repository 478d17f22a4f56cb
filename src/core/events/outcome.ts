/** The outcome of a read: where it was served and what was guaranteed. */
import type { Guarantee } from '../token/history.js'
import type { PrimaryReason } from './primary-reason.js'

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
  /** A failover may have cut off a write of the session. */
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
  /** The id of the node that served the read; `session-cache` when the value came from memory. */
  readonly node: string
  /**
   * The rung of the ladder that served the read: `replica`, `wait`, `primary`, `stale`, … The rung `fastest` is
   * reported as `replica`, `wait` or `primary`.
   */
  readonly rung: string
  /** Why the read fell back to this rung. `undefined` when it did not, or when no earlier rung spares the primary. */
  readonly fallback: FallbackReason | undefined
  /** Why the primary served the read, also one that never could have run elsewhere. `undefined`: another server did. */
  readonly reason?: PrimaryReason | undefined
  /**
   * The result of waiting for a replica. `skipped`: no replica was expected to catch up in time. `undefined`:
   * the read did not have to wait.
   */
  readonly wait: 'succeeded' | 'timed-out' | 'skipped' | undefined
  /** How long the read waited for replication, in milliseconds. 0 when it was served at once. */
  readonly waitedMs: number
  /**
   * The guarantee that holds for this read. It is `eventual` in five cases:
   *
   * - the session asked for no guarantee
   * - the caller's ladder has a rung that gives less, and that rung served
   * - the middleware wanted the latest commits for the request, and there was no primary
   * - a write of the session may be lost (see `possiblyLost`, which a transaction that may write does not set)
   * - a write of the session in another region has not arrived in this one (`fallback` is `other-region`)
   */
  readonly guarantee: Guarantee | 'eventual'
  /** A failover may have cut off a write of the session: the cluster's present history may not include it. */
  readonly possiblyLost: boolean
  /**
   * The greatest possible age of the data that the read saw, in milliseconds on this process's own clock. 0 for the
   * primary, `undefined` when not known.
   */
  readonly stalenessMs: number | undefined
  /**
   * All replicas were further behind than the rung's `maxLagMs`, so the freshest one served. Other users'
   * writes may be missing.
   */
  readonly tooOld: boolean
  /** How many nodes failed or refused the read before this node served it. */
  readonly reroutes: number
}

/** The result of a read together with its outcome. */
export interface Served<R> {
  readonly result: R
  readonly outcome: Outcome
}
