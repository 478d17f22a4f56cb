import type { Position } from '../../core/position/position.ts'
import type { CachedValue } from '../../core/routing/ladder.ts'

/** A copy of the value of `session.put()`, or the reason why it could not be copied. */
export interface PutValue {
  readonly value?: unknown
  readonly problem?: string
}

/** A value that a user has just written. The session cache keeps it in memory for the same user's next reads. */
export interface CacheEntry extends CachedValue {
  readonly rows: readonly Record<string, unknown>[]
  /** Absent if the rows come from a statement. */
  readonly put?: PutValue | undefined
  /**
   * A position that includes everything that the value shows. `undefined`: not known, and then the value does
   * not serve monotonic reads.
   */
  readonly bound?: Position | undefined
  /**
   * The value shows every write up to this position, by any session. Default: `zero`.
   *
   * Monotonic reads need it, because `position` is not enough. The server told `position` after the write. So
   * `position` may include another session's later write to the same key, which the value does not show.
   */
  readonly floor?: Position | undefined
}
