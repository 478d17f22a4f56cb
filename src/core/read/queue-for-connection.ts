/** A read's wait in a pool's queue. Meanwhile it may leave an overloaded replica, or a full primary. */

import { acquireFrom } from '../engine/acquire-from.ts'
import type { EngineNode, Lease } from '../engine/engine.ts'
import type { NodeLease } from '../execution/execution-context.ts'
import { Reroute } from '../routing/reroute.ts'
import type { Attempt } from '../seam/attempt.ts'
import type { Stop } from '../walk/stop.ts'
import type { ReadFailures } from './read-failures.ts'
import type { ReadingParts } from './read-request.ts'

interface QueuedRead<L extends Lease, N extends EngineNode<L>> {
  readonly failures: ReadFailures<L, N>
  /** Takes over the connection. */
  keep(connection: NodeLease<L>): unknown
  /** Ends the attempt at once, because `next` has room now. Without `next`, a replica has caught up. */
  leaveFor(next: Stop | undefined): Promise<unknown>
}

/** Settles as the result of `keep` or of `leaveFor` does. Otherwise rejects with a `Reroute`, or with the error for the caller. */
export async function queueForConnection<L extends Lease, N extends EngineNode<L>>(
  attempt: Attempt<L>,
  pool: N,
  parts: ReadingParts<L, N>,
  read: QueuedRead<L, N>,
): Promise<unknown> {
  const { context, inFlight, failedSetups } = parts
  const { clock, router } = context
  const { walk, stop } = attempt
  const { node } = pool
  const { signal } = walk.request
  const leavesPrimary = read.failures.leavesPrimary(walk)
  const wait = new AbortController()

  let moved: Promise<unknown> | undefined
  const leaveFor = (next?: Stop) => {
    if (wait.signal.aborted) return false
    wait.abort('moved')
    moved = read.leaveFor(next)
    return true
  }
  const tryMove = () => {
    const next = wait.signal.aborted ? undefined : router.moves.fromOverloaded(walk, stop.rung, node)
    return next !== undefined && leaveFor(next)
  }
  const unwatch = stop.mayMove
    ? router.overload.watch(node, tryMove, inFlight)
    : router.waits.watchReplicas(walk, stop, () => leaveFor())

  const requestedAt = clock.now()
  let lease: L | undefined
  try {
    lease = await inFlight.arrival(node, own => acquire(attempt, pool, parts, own), signal, wait, leavesPrimary)
  } catch (error) {
    if (moved === undefined && signal?.aborted) throw error
    if (moved === undefined) return read.failures.rejectAfterWait(error, attempt, node, requestedAt)
  } finally {
    unwatch?.()
  }

  if (moved !== undefined) {
    lease?.release()
    return moved
  }
  if (lease === undefined) throw new Reroute(node.health.reachable ? 'new-incarnation' : 'unreachable')
  if (stop.isQueued) router.overload.noteAdvance(node)
  failedSetups.noteSuccess(node)
  return read.keep({ node, lease })
}

/** Asks the pool for a connection. Retries after a timeout while a busy replica's queue advances (`walk/overload.ts`). */
function acquire<L extends Lease, N extends EngineNode<L>>(
  attempt: Attempt<L>,
  pool: N,
  parts: ReadingParts<L, N>,
  signal: AbortSignal,
): Promise<L> {
  const { clock, engine, router } = parts.context
  const { walk, stop } = attempt
  const { node } = pool
  const requestedAt = clock.now()
  const wait = { signal, caller: stop.caller, leftMs: walk.leftMsOn(node), share: walk.request.share }

  return acquireFrom(pool, wait).catch(error => {
    const isBusy = stop.isQueued && !signal.aborted && engine.rerouteReasonOf(error, true) === 'busy'
    if (isBusy && router.overload.shouldRetry(node, requestedAt, walk.request, parts.inFlight))
      return acquire(attempt, pool, parts, signal)
    throw error
  })
}
