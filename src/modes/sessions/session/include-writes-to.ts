/** Makes a session's reads depend on the writes that others have shared for an object. */

import type { Guarantee } from '../../../core/position/guarantee.ts'
import type { ReadNeeds } from '../../../core/seam/read-needs.ts'
import { ConfigurationError } from '../../../core/support/errors.ts'
import { checkOptions } from '../../../core/support/options.ts'
import { ObjectFloor } from '../floors/object-floor.ts'
import type { CausalHistory } from '../state/causal-history.ts'
import type { SharedBySessions } from '../state/shared-by-sessions.ts'
import { OBJECT_NAME } from '../store/object-name.ts'
import { keyOfObject } from '../store/shared-writes.ts'

interface Reader {
  readonly guarantee: Guarantee
  readonly causal: CausalHistory
  readonly admitted: true | Promise<unknown> | undefined
  needsOf(): ReadNeeds
}

export async function includeWritesTo(
  session: Reader,
  object: string,
  { hasRegions, sharedWrites }: SharedBySessions<never>,
): Promise<void> {
  checkOptions('includeWritesTo()', { object }, { object: OBJECT_NAME }, 'object')
  if (hasRegions)
    throw new ConfigurationError("includeWritesTo() does not work with several writable regions. Pass the writer's token")
  if (session.guarantee === 'commit-wait') return

  // With `latest` the store has nothing to add, but the session may still change its guarantee.
  session.causal.floors.addObjects(ObjectFloor.of(keyOfObject(object), session.guarantee === 'latest' ? undefined : sharedWrites))

  // An open transaction on a replica starts no lookup, and would move to the primary without one.
  const mayBeOnReplica = session.admitted === true && session.needsOf().primary !== 'only'
  if (mayBeOnReplica) await session.causal.floors.timed?.objects?.startLookup()
}
