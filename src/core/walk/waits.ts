/** Carries out the waits of a read on its ladder: for a replica, for a slot on the primary, or for whichever comes first. */

import type { Cluster } from '../cluster/cluster.ts'
import type { Target } from '../cluster/target.ts'
import type { WaitingRoom, Woken } from '../cluster/waiting-room.ts'
import type { IncomingRequests } from '../context/incoming-requests.ts'
import type { Leave } from '../fairness/fair-queue.ts'
import type { Node } from '../node/node.ts'
import { entriesOf, opens } from '../routing/fence.ts'
import { type Rung, rulesOf, type Turn, type Wait } from '../routing/ladder.ts'
import { isFull, isReadable } from '../routing/pick-replica.ts'
import { WAIT_SHARE } from '../routing/read-cost.ts'
import { WaitAllowance, whileWaiting } from '../routing/wait-allowance.ts'
import { MAX_TIMER_MS } from '../support/kinds.ts'
import type { Clock } from '../time/clock.ts'
import type { Requester } from './requester.ts'
import { type PrimarySlots, queuesInPool } from './slots.ts'
import type { Stop } from './stop.ts'
import { MAX_REROUTES, type ReadRequest, type Walk } from './walk.ts'

/** Without a reason, `abort()` builds an error with a stack, which nobody would see. */
const WAIT_ENDED = 'the wait has ended'

const newAllowance = () => new WaitAllowance()

export class Waits {
  readonly #cluster: Cluster
  readonly #waitingRoom: WaitingRoom
  readonly #clock: Clock
  readonly #primarySlots: PrimarySlots
  /** When each read that waits for a slot or a connection on the primary began to wait. The earliest comes first. */
  readonly #waitingSince = new Map<Walk, number>()
  readonly #requests: IncomingRequests
  readonly #allowancesOfRequests = new WeakMap<object, WaitAllowance>()
  readonly #sharedAllowance = new WaitAllowance()

  constructor(cluster: Cluster, waitingRoom: WaitingRoom, clock: Clock, primarySlots: PrimarySlots, requests: IncomingRequests) {
    this.#cluster = cluster
    this.#waitingRoom = waitingRoom
    this.#clock = clock
    this.#primarySlots = primarySlots
    this.#requests = requests
  }

  /** How many waits there are for a replica, or for the primary. */
  get size(): number {
    return this.#waitingRoom.size + this.#waitingSince.size
  }

  /** The longest current wait for a slot or a connection on the primary, in milliseconds. */
  get longestWaitMs(): number {
    const [since] = this.#waitingSince.values()
    return since === undefined ? 0 : this.#clock.now() - since
  }

  /** What the waits of this requester's reads with the guarantee `latest` count against. Call it in the read's context. */
  allowanceOf(requester: Requester | undefined): WaitAllowance {
    if (requester === undefined) {
      const request = this.#requests.current()
      return request === undefined ? this.#sharedAllowance : this.#allowancesOfRequests.getOrInsertComputed(request, newAllowance)
    }

    requester.waitAllowance ??= new WaitAllowance()
    return requester.waitAllowance
  }

  /**
   * For a read that is about to ask `node` for a connection. Without tokens, a replica that catches up takes the read
   * out of the queue of the primary's pool: `leave` is called, and if it returns true, the read starts its ladder again. Call
   * the result when the read has left the queue.
   */
  watchReplicas(walk: Walk, { rung, to }: Stop, leave: () => boolean): (() => void) | undefined {
    if (to !== this.#cluster.primary || !this.mayLeavePool(walk.request)) return undefined

    const startedAt = this.#clock.now()
    const stopCounting = () => void this.#waitingSince.delete(walk)
    this.#waitingSince.set(walk, startedAt)
    if (!replicaMayTakeOver(walk)) return stopCounting

    const ended = new AbortController()
    const onWoken = (woken: Woken) => {
      // If only a replica that the read must avoid has caught up, the read would lose its place in the queue for nothing.
      const serves = (node: Node) => isReadable(node, walk.excluded) && opens(walk.request.fence, node)
      const isInVain = woken === 'timed-out' || (walk.excluded !== undefined && !this.#cluster.nodes.some(serves))
      if (isInVain || ended.signal.aborted || !leave()) return
      walk.waitedMs += this.#clock.now() - startedAt
      walk.wakes++
      walk.restartAfterWait(rung)
    }
    this.#waitForReplica(walk.request, MAX_TIMER_MS, ended.signal).then(onWoken, () => {})
    return () => {
      stopCounting()
      ended.abort(WAIT_ENDED)
    }
  }

  /** Whether the read would have to queue in the primary's pool, and a replica could take it over there. */
  mayLeavePool(request: ReadRequest): boolean {
    const { primary } = this.#cluster
    return primary !== undefined && isFull(primary) && (request.guarantee === 'latest' || queuesInPool(request))
  }

  /** How long a read with the guarantee `latest` may wait for a replica, although the primary would be quicker. */
  allowedMs({ guarantee, requester, cost }: ReadRequest, now: number): number | undefined {
    return guarantee === 'latest' ? this.allowanceOf(requester).leftMs(now) + (cost?.waitMs ?? 0) : undefined
  }

  /**
   * Waits until a node satisfies the fence, or until the read has a slot on the primary. Then calls `next` at once, to
   * look for the read's next destination again.
   *
   * That may find no node after all: the node that ended the wait may have failed this read before, or may have left
   * the cluster. Then the read waits again, for the rest of its time. A rung has one time budget for each read,
   * however often the read comes back to it.
   */
  async wait(walk: Walk, rung: Rung, step: Wait | Turn, next: () => Stop | Promise<Stop>): Promise<Stop> {
    const startedAt = this.#clock.now()
    const isUnbounded = step.kind === 'turn' && outwaitsLimit(walk, rung)
    const leftMs = isUnbounded ? MAX_TIMER_MS : walk.deadlineOf(rung, step.kind, startedAt + step.budgetMs) - startedAt

    const woken = await (step.kind === 'wait'
      ? this.#waitWithin(walk, leftMs, step.target)
      : this.#waitForSlotOrReplica(walk, step, Math.min(leftMs, this.#slotLimitMs(rung) - walk.slotWaitMs)))

    if (step.kind === 'turn') walk.slotWaitMs += this.#clock.now() - startedAt
    walk.waitedMs += this.#clock.now() - startedAt
    this.#setRungAfterWait(walk, rung, step, woken)
    return next()
  }

  /** With `latest`, the time that the read's own cost allows comes first. Only the rest of the wait uses up its allowance. */
  async #waitWithin({ request, waitedMs }: Walk, leftMs: number, target: Target | undefined): Promise<Woken> {
    const wait = (ms: number) => this.#waitForReplica(request, ms, request.signal, target)
    if (request.guarantee !== 'latest') return wait(leftMs)

    const allowance = this.allowanceOf(request.requester)
    const ownMs = Math.max(0, Math.min(leftMs, (request.cost?.waitMs ?? 0) - waitedMs))
    if (ownMs > 0) {
      const startedAt = this.#clock.now()
      const woken = await wait(ownMs)
      const tookMs = this.#clock.now() - startedAt
      // Neither this wait nor the part of the run that has earned it may earn a second one.
      allowance.skipRefill(startedAt, tookMs + tookMs / WAIT_SHARE)
      if (woken === 'caught-up') return woken
    }
    return whileWaiting(allowance, this.#clock, wait(leftMs - ownMs))
  }

  /**
   * The user's connection timeout also covers the wait for a slot. Slots are fewer than connections, so a read could
   * use up that time where a plain pool has room. Half of it is therefore kept for the last resort (`primary.ts`).
   */
  #slotLimitMs(rung: Rung): number {
    const { hasDefaultLimits } = rulesOf(rung)
    return (this.#cluster.primary?.waitLimitMs ?? Number.POSITIVE_INFINITY) / (hasDefaultLimits ? 2 : 1)
  }

  /** Sets the rung at which the read goes on after a wait. */
  #setRungAfterWait(walk: Walk, rung: Rung, step: Wait | Turn, woken: Woken | 'has-slot'): void {
    const wasWokenTooOften = step.kind === 'wait' && walk.wakes >= MAX_REROUTES
    if (woken === 'timed-out' || wasWokenTooOften) {
      if (step.kind === 'wait') walk.wait = 'timed-out'
      // A rung such as `fastest()` has other destinations, which have still to be tried.
      if (step.kind === 'turn' || rulesOf(rung).isAnyWay !== true) walk.index++
      return
    }

    walk.wakes++
    // The read stays at this rung. From the first rung on it might have to wait again, and would lose its slot.
    if (woken === 'has-slot') return

    walk.restartAfterWait(rung)
  }

  #waitForReplica({ fence }: ReadRequest, leftMs: number, signal: AbortSignal | undefined, target?: Target): Promise<Woken> {
    if (fence.kind !== 'at') return Promise.resolve('timed-out')
    return this.#waitingRoom.waitForAll(entriesOf(fence), leftMs, signal, target)
  }

  /**
   * Waits for a slot on the primary, or for a replica that has caught up, whichever comes first. If the ladder uses no
   * replicas, waits only for a slot.
   */
  async #waitForSlotOrReplica(walk: Walk, { maxInFlight }: Turn, leftMs: number): Promise<Woken | 'has-slot'> {
    const { request } = walk
    const ended = new AbortController()
    const onAbort = () => ended.abort(request.signal?.reason)
    request.signal?.addEventListener('abort', onAbort, { once: true })

    const waits: Promise<Leave | Woken | undefined>[] = [this.#primarySlots.wait(request, maxInFlight, leftMs, ended.signal)]
    if (replicaMayTakeOver(walk)) waits.push(this.#waitForReplica(request, leftMs, ended.signal))

    this.#waitingSince.set(walk, this.#clock.now())
    try {
      const woken = await Promise.race(waits)
      if (typeof woken !== 'function') return woken ?? 'timed-out'
      walk.slot = woken
      return 'has-slot'
    } finally {
      this.#waitingSince.delete(walk)
      request.signal?.removeEventListener('abort', onAbort)
      ended.abort(WAIT_ENDED)
      for (const wait of waits) freeLateSlot(wait, walk)
    }
  }
}

/**
 * A read that only the read pool's order keeps from a working replica would have been served by a plain pool. So it keeps to the
 * user's `maxInFlight`, but the default of `turnMs` does not fail it.
 */
function outwaitsLimit({ isLastResort, request }: Walk, rung: Rung): boolean {
  return isLastResort && request.raise?.isLasting === true && rulesOf(rung).hasOwnTurnMs !== true
}

/** Whether a replica that catches up may serve a read that is waiting for a slot on the primary. */
function replicaMayTakeOver({ needsPrimary, wakes, index, request }: Walk): boolean {
  if (needsPrimary || wakes >= MAX_REROUTES || request.fence.kind !== 'at') return false
  return request.ladder.slice(0, index + 1).some(takesReplicas)
}

/** Frees a slot that is granted after the read has stopped waiting, so that the next read can have it. */
function freeLateSlot(wait: Promise<Leave | Woken | undefined>, walk: Walk): void {
  wait.then(
    late => {
      if (typeof late === 'function' && late !== walk.slot) late()
    },
    () => {},
  )
}

export function takesReplicas(rung: Rung): boolean {
  const { fallback, fenced } = rulesOf(rung)
  return fenced && fallback !== true
}
