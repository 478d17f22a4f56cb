/** One word for how well all of a session's reads were served. */

/**
 * How fresh a session's reads were, from best to worst:
 *
 * - `fresh`: every read got the guarantee that it requested. A read that opts out with `eventual` requests none.
 * - `cached`: a value came from the session cache, because no replica had the user's write yet.
 * - `stale`: a read may lack the user's own writes, although it requested them.
 * - `possibly-lost`: a failover may have lost one of the user's writes.
 */
export type Freshness = 'fresh' | 'cached' | 'stale' | 'possibly-lost'

const BEST_FIRST: readonly (string | null)[] = ['fresh', 'cached', 'stale', 'possibly-lost']

/** Any freshness is worse than a missing or unknown value. */
export function isWorse(freshness: Freshness, than: string | null): boolean {
  return BEST_FIRST.indexOf(freshness) > BEST_FIRST.indexOf(than)
}
