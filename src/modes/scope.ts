/** What an engine says of a statement, from which `modes.ts` resolves its mode. */

import type { TokenlessGuarantee } from '../core/position/guarantee.ts'
import type { ReadFacts } from '../core/seam/read-needs.ts'
import type { OtherRegion, Regions } from './regions/regions.ts'
import type { Session } from './sessions/session/session.ts'

/**
 * Says for whom a statement runs, and so where it may run:
 *
 * - A session: on a server that has reached the session's position.
 * - `eventual`: for no session, on any replica.
 * - `latest`: for no session, on a server that has every acknowledged commit.
 * - `commit-wait`: for no session, on a server that has every write that was acknowledged with commit wait.
 * - `primary`: for no session, on the primary.
 */
export type Scope = ReadScope | 'primary'

/** A {@link Scope} in which a replica may serve. */
export type ReadScope = Session | 'eventual' | TokenlessGuarantee

/** The other regions that should be asked for this read, since they have writes that have not arrived. `undefined`: none. */
export function regionsFor(scope: Scope, read: ReadFacts, regions: Regions | undefined): readonly OtherRegion[] | undefined {
  if (typeof scope !== 'object') return undefined

  const others = regions?.elsewhere(scope)
  return others?.length && scope.needsOf(read).mayLeaveRegion ? others : undefined
}
