/**
 * Moves requests away from a stuck or overloaded replica.
 *
 * **The race.** A page lists posts on the primary, and then looks up their authors. If each read decided for itself, those
 * without a free slot would run on the stuck replica, which lacks the authors.
 *
 * **The rule.** The first read decides for its request. With a free slot (`free-slot.ts`) the request leaves, and its later
 * reads queue for the primary like any other. Without one it stays on the stuck replica. Reads with `latest` or commit wait
 * decide for themselves, because they never go backwards anyway.
 *
 * **Exceptions.** A session may live for days, so the decision lapses, but not while the replica is too far behind. And a
 * request goes back if the primary is down. An HTTP request is also bound by `order/request-order.ts`.
 *
 * A limit for the primary must not fail a read that a healthy replica would have served. So a read that has found no slot goes
 * back too, if it has waited for so long that the replica has everything that its request had seen before.
 */

import type { Cluster } from '../cluster/cluster.ts'
import type { PrimaryReason } from '../events/primary-reason.ts'
import type { Leave } from '../fairness/fair-queue.ts'
import { LAG_DEFAULTS } from '../node/lag-limits.ts'
import type { Node } from '../node/node.ts'
import { type Rung, rulesOf, type Situation } from '../routing/ladder.ts'
import { isFull, isTooOld } from '../routing/pick-replica.ts'
import { fallsBackToPrimary, usablePrimary } from '../routing/primary.ts'
import type { Clock } from '../time/clock.ts'
import { MovedSlots } from './free-slot.ts'
import { NotServedError } from './not-served-error.ts'
import type { Requester } from './requester.ts'
import type { Stop } from './stop.ts'
import type { ReadRequest, Walk } from './walk.ts'

/** After this time, a replica within the default lag limit has all that the request saw when it left. */
const DECISION_MS = LAG_DEFAULTS.maxLagMs
/** A probe's replica may be healthy, so its request stays away only for the replica's lag and this margin. */
const PROBE_MARGIN_MS = 250
/** A read's wait for a slot must exceed the replica's backlog by this much, because the backlog is only an estimate. */
const RETURN_MARGIN_MS = DECISION_MS / 2
/** In the proxy, a slow replica keeps so many reads at a time. */
const ROOM_WITHOUT_POOL = 2

/** What moves need of `router.ts`. */
interface Router {
  readonly cluster: Cluster
  situation(request: ReadRequest, walk: Walk, roundRobin?: number): Situation
  next(walk: Walk): Stop | Promise<Stop>
  stopAt(walk: Walk, rung: Rung, node: Node): Stop
  notServed(walk: Walk): Error
}

export class Moves {
  readonly slots = new MovedSlots()
  readonly #router: Router
  readonly #clock: Clock

  constructor(router: Router, clock: Clock) {
    this.#router = router
    this.#clock = clock
  }

  /** Where a read goes instead of the replica that `rung` has chosen. `undefined`: that replica serves. */
  insteadOf(walk: Walk, rung: Rung, replica: Node, now: number): Stop | Promise<Stop> | undefined {
    const { requester, statement, fence } = walk.request
    if (requester?.departure !== undefined && !fence.isLatest) {
      const { reason, until } = requester.departure
      const isAvoided = () => this.#avoids(walk, rung, replica)
      if (isAvoided()) return this.#toReplica(walk, rung, () => true) ?? this.#follow(walk, requester, reason, isAvoided)
      if (now >= until) requester.departure = undefined
    }

    if (isStuck(walk, rung, replica)) {
      const stop = this.#toFreeSlot(walk, this.insteadOfStuck(walk, rung, replica), 'replica-stuck')
      if (stop !== undefined) this.#depart(walk, replica, 'replica-stuck', DECISION_MS)
      else if (requester !== undefined && now >= requester.staysUntil) requester.staysUntil = now + DECISION_MS
      return stop
    }

    if (statement === undefined || replica.load.inFlight < ROOM_WITHOUT_POOL) return undefined
    const decision = replica.readTimes.decide(statement, now)
    if (decision === 'stay') return undefined
    return this.fromOverloaded(walk, rung, replica, decision === 'probe' ? replica.replay.lagMs + PROBE_MARGIN_MS : DECISION_MS)
  }

  /** The rung with a free slot on the primary, if `rung` has found only a stuck replica for the read. Changes nothing. */
  insteadOfStuck(walk: Walk, rung: Rung, replica: Node): Rung | undefined {
    const { requester } = walk.request
    if (!isStuck(walk, rung, replica) || (requester !== undefined && this.#clock.now() < requester.staysUntil)) return undefined
    return this.#rungWithFreeSlot(walk)
  }

  /** Finds a server with room for a read that `rung` has sent to `left`. The caller must ask for the connection within this tick. */
  fromOverloaded(walk: Walk, rung: Rung, left: Node, awayMs = DECISION_MS): Stop | undefined {
    const { statement } = walk.request
    const isSlow = (node: Node) => statement !== undefined && node.readTimes.isSlow(statement)
    const stop =
      this.#toReplica(walk, rung, node => node !== left && !isFull(node) && !isSlow(node)) ??
      this.#toFreeSlot(walk, this.#rungWithFreeSlot(walk), 'replica-overloaded')
    if (stop === undefined) return undefined

    this.#depart(walk, left, 'replica-overloaded', awayMs)
    return { ...stop, left }
  }

  #depart({ request: { requester, fence } }: Walk, replica: Node, reason: PrimaryReason, awayMs: number): void {
    if (requester === undefined || fence.isLatest) return
    const replicas = new Set(requester.departure?.replicas).add(replica)
    const until = this.#clock.now() + awayMs
    requester.departure = { replicas, reason, until: Math.max(until, requester.departure?.until ?? until) }
  }

  /** Whether a request that moves, or has moved, must not use this replica. */
  #avoids(walk: Walk, rung: Rung, replica: Node): boolean {
    const { cluster } = this.#router
    const departure = walk.request.requester?.departure
    const hasLeft = departure?.replicas.has(replica) && this.#clock.now() < departure.until
    const hasOutwaited = walk.slotWaitMs > walk.behindMsOn(replica) + RETURN_MARGIN_MS
    return (hasLeft && !hasOutwaited) || isTooOld(replica, rulesOf(rung).maxLagMs ?? cluster.lagLimits.maxLagMs, cluster)
  }

  /** The rung chooses among the remaining replicas, so the fence holds. */
  #toReplica(walk: Walk, rung: Rung, hasRoom: (node: Node) => boolean): Stop | undefined {
    const excluded = new Set(walk.excluded)
    for (const node of this.#router.cluster.nodes) {
      const isOlder = walk.request.order?.allows(node, walk.request.raise) === false
      if (node.role === 'replica' && (isOlder || this.#avoids(walk, rung, node) || !hasRoom(node))) excluded.add(node)
    }

    const to = rulesOf(rung).step({ ...this.#router.situation(walk.request, walk, walk.roundRobin), excluded, hasWaited: true })
    return to?.kind === 'node' && to.role === 'replica' && !excluded.has(to) ? this.#router.stopAt(walk, rung, to) : undefined
  }

  #rungWithFreeSlot(walk: Walk): Rung | undefined {
    return this.slots.rungWithFreeSlot(walk.request, this.#router.situation(walk.request, walk))
  }

  #toFreeSlot(walk: Walk, rung: Rung | undefined, reason: PrimaryReason): Stop | undefined {
    const { primary } = this.#router.cluster
    if (rung === undefined || primary === undefined) return undefined
    walk.moveTo(rung, reason)
    return withSlot(this.#router.stopAt(walk, rung, primary), this.slots.take())
  }

  /** Sends a later read of a request that has left to the primary. `undefined`: the primary cannot serve it. */
  #follow(walk: Walk, requester: Requester, reason: PrimaryReason, isAvoided: () => boolean): Promise<Stop> | undefined {
    const rung = walk.request.ladder.find(fallsBackToPrimary)
    const primary = usablePrimary(this.#router.situation(walk.request, walk))
    if (primary === undefined) requester.departure = undefined
    if (primary === undefined || rung === undefined) return undefined

    return this.#toPrimary(walk, rung, reason, isAvoided).then(stop => {
      if (stop !== undefined) return stop
      walk.restartAt(0)
      return this.#router.next(walk)
    })
  }

  /** The read takes the ladder's usual way to the primary, so the user's limits hold. `undefined`: it goes back to its replica. */
  async #toPrimary(walk: Walk, rung: Rung, reason: PrimaryReason, isAvoided: () => boolean): Promise<Stop | undefined> {
    const { cluster } = this.#router
    walk.moveTo(rung, reason)
    walk.needsPrimary = true
    walk.isFollowing = true
    try {
      const stop = await this.#router.next(walk)
      if (cluster.writable) return withSlot(stop, this.slots.take())
      stop.leave()
    } catch (error) {
      walk.isFollowing = false
      if (cluster.writable && !(error instanceof NotServedError)) throw error
      if (cluster.writable && isAvoided()) throw this.#router.notServed(walk)
    } finally {
      walk.needsPrimary = false
      walk.isFollowing = false
    }

    return undefined
  }
}

/** A replica that satisfies the fence of `latest` lacks nothing that the read could show. */
function isStuck(walk: Walk, rung: Rung, replica: Node): boolean {
  const { stuckMs } = rulesOf(rung)
  return stuckMs !== undefined && walk.behindMsOn(replica) > stuckMs && !walk.request.fence.isLatest
}

function withSlot(stop: Stop, slot: Leave): Stop {
  let isKept = false
  return {
    ...stop,
    leave() {
      stop.leave()
      if (!isKept) slot()
    },
    keepSlot() {
      isKept = true
      return slot
    },
  }
}
