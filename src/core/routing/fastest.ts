/**
 * The default rung: it reads from the node that should answer first.
 *
 * 1. If a nearby replica has the session's writes, it serves at once.
 * 2. Otherwise there are three ways: wait for a nearby replica to catch up, read from a replica in another
 *    region, or read from the primary. The rung chooses the one with the least expected time.
 *
 * The expected time comes from measurements: the round trip to the node, the number of reads in progress there,
 * and the recent delay of replication. So a nearby idle primary serves at once. A busy or distant primary is
 * spared, as long as waiting is quicker.
 *
 * **A wrong estimate at most doubles the time.** A read waits no longer than the next best way would have
 * taken, and then takes that way. With the guarantee `latest`, it may also use its allowance (`wait-allowance.ts`)
 * and half of its own duration (`read-cost.ts`).
 */
import type { Cluster } from '../cluster/cluster.ts'
import { NEAR_REPLICA } from '../cluster/target.ts'
import { lagLimitsFor } from '../node/lag-limits.ts'
import type { Node } from '../node/node.ts'
import { checkOptions } from '../support/options.ts'
import { defineRung, type Ladder, type Rung, type Situation, type Step } from './ladder.ts'
import { isFull, isReadable, pickReplica, REPLICA_OPTIONS, type ReplicaOptions } from './pick-replica.ts'
import {
  hasDefaultLimits,
  PRIMARY_OPTIONS,
  type PrimaryOptions,
  serveOrWaitForSlot,
  slotLimits,
  usablePrimary,
} from './primary.ts'
import { LATEST_WAIT_MS } from './wait-allowance.ts'

/** How long a read waits for a replica when no other node can serve it. Milliseconds. */
const ALONE_MS = 1_000
/** While a server has a free connection, each read in progress there delays another one by at most this. Milliseconds. */
const MAX_CROWDING_MS = 1

/** The options of `primary()` and of `replica()`. */
export type FastestOptions = PrimaryOptions & ReplicaOptions

/**
 * Serves from the server that is expected to respond first: a replica that has the session's writes, one that will have them
 * soon, or the primary.
 */
export function fastest(options: FastestOptions = {}): Rung {
  checkOptions('fastest()', options, { ...PRIMARY_OPTIONS, ...REPLICA_OPTIONS })
  const { maxLagMs, stuckMs } = lagLimitsFor(options.maxLagMs)
  const limits = slotLimits(options)
  const choice = { maxLagMs }
  return defineRung({
    name: 'fastest',
    fenced: true,
    isAnyWay: true,
    hasDefaultLimits: hasDefaultLimits(options),
    hasOwnTurnMs: options.turnMs !== undefined,
    maxLagMs,
    stuckMs,
    step(situation) {
      const ready = situation.needsPrimary ? undefined : pickReplica(situation, situation.fence, choice)
      if (ready !== undefined && isNear(ready, situation.cluster)) return ready
      const primary = usablePrimary(situation)
      const isPrimarySooner = primary && ready && expectedAnswerMs(primary, situation) < expectedAnswerMs(ready, situation)
      const other = ready === undefined || isPrimarySooner ? primary : ready
      const { hasTurn, hasWaited, needsPrimary } = situation
      const waiting = hasTurn || hasWaited || needsPrimary ? undefined : waitIfSooner(situation, other)
      if (waiting !== undefined || other !== primary) return waiting ?? other
      const step = serveOrWaitForSlot(situation, primary, limits)
      // If the primary is full, a replica in another region serves at once instead of waiting for a slot.
      return step?.kind === 'node' && !(situation.queuesInPool && isFull(step)) ? step : (ready ?? step)
    },
  })
}

/** The ladder that is used when none is configured. It is not frozen, because V8 iterates a frozen array slowly. */
export const DEFAULT_LADDER: Ladder = [fastest()]

/** Whether the node is in the router's own region. Without a configured region, all nodes are near. */
export function isNear(node: Node, { region }: Cluster): boolean {
  return region === undefined || node.region === region
}

/**
 * Decides whether to wait for a replica. Returns a wait if a nearby replica will probably catch up and answer sooner
 * than the node `other`. Without `other`, distant replicas count, too.
 */
function waitIfSooner(situation: Situation, other: Node | undefined): Step {
  const { cluster, excluded, fence, now } = situation
  if (fence.kind !== 'at') return undefined
  const leastMs = fence.isLatest ? (situation.allowedWaitMs?.() ?? LATEST_WAIT_MS) : 0
  const otherMs = other === undefined ? ALONE_MS : Math.max(leastMs, expectedAnswerMs(other, situation))
  const isSooner = (node: Node) => {
    if (!isReadable(node, excluded) || node.balanced || (other !== undefined && !isNear(node, cluster))) return false
    // It takes one more round trip to learn that the replica has caught up.
    const waitMs = cluster.expectedWaitMs(node, fence.lineage, fence.offset, now, fence.others) + node.health.latencyMs
    return waitMs + expectedAnswerMs(node, situation) < otherMs
  }
  if (!cluster.nodes.some(isSooner)) return undefined
  return { kind: 'wait', budgetMs: otherMs, ...(cluster.region !== undefined && other !== undefined && { target: NEAR_REPLICA }) }
}

/**
 * How long this node will probably take to answer, in milliseconds: the round trip, plus one more for each read
 * that is in progress there. A node with a greater weight bears more reads. Reads on different connections travel side by
 * side, so the distance to a server counts again only when its pool is full.
 *
 * Writes mostly wait for the disk, and hold up no read. They count only when they leave no connection free. If they
 * slow down the server, the round trip shows it.
 */
function expectedAnswerMs(node: Node, { cluster, fallbacksInFlight }: Situation): number {
  const { inFlight } = node.load
  const hasFreeConnection = node === cluster.primary && inFlight < (node.connectionsFor() ?? 0)
  const { latencyMs } = node.health
  const perReadMs = isFull(node) ? latencyMs : Math.min(latencyMs, MAX_CROWDING_MS)
  return latencyMs + (perReadMs * (hasFreeConnection ? fallbacksInFlight : inFlight)) / node.weight
}
