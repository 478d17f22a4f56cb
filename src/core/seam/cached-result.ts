import type { CachedValue } from '../routing/ladder.ts'

/** A value from a cache, which a rung may serve in place of a server's answer. */
export interface CachedResult<R> extends CachedValue {
  result(): R
}
