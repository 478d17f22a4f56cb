/** Beyond its `maxInFlight`, `sticky()` passes a read to the next rung although the pin holds. That does not break `pins-hold`. */
import { hasRoomOnPrimary } from '../../src/core/routing/primary.ts'
import type { Router } from '../../src/core/walk/router.ts'

/** The documented default, which every simulated ladder uses. */
const MAX_IN_FLIGHT = 64

/** Counts the routing decisions at that limit. A read cannot check it beforehand, because a burst may be routed in a later tick. */
export function countPinOverflows(router: Router): () => number {
  const situationOf = router.situation.bind(router)
  let count = 0
  router.situation = (...args) => {
    const situation = situationOf(...args)
    if (!hasRoomOnPrimary(situation, MAX_IN_FLIGHT)) count++
    return situation
  }
  return () => count
}
