/**
 * Walks a read down its ladder: chooses the next node for it, and has it wait where a rung says so (`waits.ts`). Each rung
 * decides by a pure function (`ladder.ts`). The class `Reads` sends the read to the chosen node.
 */

import type { Cluster } from '../cluster/cluster.ts'
import type { WaitingRoom } from '../cluster/waiting-room.ts'
import { IncomingRequests } from '../context/incoming-requests.ts'
import { publish } from '../events/events.ts'
import type { Outcome } from '../events/outcome.ts'
import { hasFairShare, type Leave } from '../fairness/fair-queue.ts'
import { isReadPool } from '../fairness/pool-shares.ts'
import type { Node } from '../node/node.ts'
import { type Rung, rulesOf, type Situation, type Step, type Vain } from '../routing/ladder.ts'
import { isFull } from '../routing/pick-replica.ts'
import { usesPrimary } from '../routing/primary.ts'
import { Reroute } from '../routing/reroute.ts'
import type { TidemarkError } from '../support/errors.ts'
import type { Clock } from '../time/clock.ts'
import { Moves } from './moves.ts'
import { NotServedError, notServed } from './not-served-error.ts'
import { outcomeOf, readEventOf } from './outcome-of.ts'
import { Overload } from './overload.ts'
import { callerOf, connectionsForReads, PrimarySlots, queuesInPool } from './slots.ts'
import type { Stop } from './stop.ts'
import { takesReplicas, Waits } from './waits.ts'
import { MAX_REROUTES, type ReadRequest, type Walk } from './walk.ts'

export type { Stop }

/**
 * `sticky()` may send only a share of all reads to the primary. This is the number of reads over which the share is
 * averaged.
 */
const PIN_WINDOW = 1_000

const NOTHING_TO_LEAVE = () => {}

export class Router {
  readonly cluster: Cluster
  readonly waitingRoom: WaitingRoom
  readonly overload: Overload
  readonly moves: Moves
  readonly waits: Waits
  readonly requests = new IncomingRequests()
  readonly #clock: Clock
  /** Limits how many reads the ladders send to the primary at the same time. A step of the kind `turn` waits for a slot. */
  readonly #primarySlots: PrimarySlots
  #pinShare = 0
  #roundRobin = 0
  /** The minimum number of servers, including the primary, that have applied a write when it is acknowledged. */
  writeQuorum: () => number = () => 1

  constructor(cluster: Cluster, waitingRoom: WaitingRoom, clock: Clock) {
    this.cluster = cluster
    this.waitingRoom = waitingRoom
    this.overload = new Overload(clock)
    this.moves = new Moves(this, clock)
    this.#clock = clock
    this.#primarySlots = new PrimarySlots(cluster, clock)
    this.waits = new Waits(cluster, waitingRoom, clock, this.#primarySlots, this.requests)
  }

  /**
   * Finds the next destination of a read on its ladder. Returns a promise only if the read has to wait first:
   * promises take most of the time that a read spends in this class. Throws when no rung is left, or when a rung ends
   * the read with an error. If the read's signal has aborted, throws the signal's reason.
   */
  next(walk: Walk): Stop | Promise<Stop> {
    const { request } = walk
    if (request.signal?.aborted) walk.freeSlot()
    request.signal?.throwIfAborted()

    if (walk.excluded !== undefined) this.#readmitPromoted(walk)
    if (walk.lost !== undefined) this.#excludeLost(walk, walk.lost)
    walk.roundRobin ??= this.#nextRoundRobin(request)
    const situation = this.situation(request, walk, walk.roundRobin)
    const { rung, step } = this.#choose(walk, situation)

    if (step.kind === 'node') {
      const node = replicaInOrder(walk, rung, step, situation) ?? step
      const moved = mayLeave(walk, node) ? this.moves.insteadOf(walk, rung, node, situation.now) : undefined
      return moved ?? this.stopAt(walk, rung, node)
    }

    // The read may have waited for a slot on the primary. It goes elsewhere now, so it gives the slot back.
    walk.freeSlot()
    if (step.kind === 'refusal') throw this.#refused(walk, step.error)
    if (step.kind === 'wait' || step.kind === 'turn') return this.waits.wait(walk, rung, step, () => this.next(walk))
    return { rung, to: step, leave: NOTHING_TO_LEAVE }
  }

  /** Makes `node` the read's next destination. */
  stopAt(walk: Walk, rung: Rung, node: Node): Stop {
    this.overload.endIfIdle(node)
    const isQueued = node.role === 'replica' && isFull(node)
    const mayMove = isQueued && mayLeave(walk, node)
    const caller = needsSlot(walk, rung) || queuesInPool(walk.request) ? undefined : callerOf(walk.request)
    return { rung, to: node, leave: this.#enter(node, rung, walk), caller, isQueued, mayMove }
  }

  /** Counts the read as refused, and returns its error. */
  notServed(walk: Walk): TidemarkError {
    return this.#refused(walk, notServed(walk, this.cluster))
  }

  /** Call this when a read was served by `node`, or by the session cache (no `node`). Publishes the outcome and returns it. */
  served(walk: Walk, rung: Rung, node?: Node): Outcome {
    const outcome = outcomeOf(walk, node, rung, this.cluster, this.#clock.now())
    const { quiet, isUncounted } = walk.request
    if (!quiet && !isUncounted) publish('tidemark:read', () => readEventOf(this.cluster.name, outcome))
    return outcome
  }

  /**
   * Call this when a read has failed at a destination. Prepares the read for its next attempt on the ladder, or throws
   * the error that ends it.
   */
  failed(walk: Walk, { rung, to }: Stop, error: unknown): void {
    if (!(error instanceof Reroute)) throw error

    const { reason, cause } = error
    const node = to.kind === 'node' ? to : undefined
    if (!error.isTentative)
      publish('tidemark:reroute', () => ({ db: this.cluster.name, node: node?.id ?? rung.name, reason, cause }))

    if (++walk.reroutes > MAX_REROUTES) throw cause ?? this.notServed(walk)
    walk.lastCause = cause ?? walk.lastCause
    walk.primaryReason = error.primaryReason ?? walk.primaryReason
    walk.whyRungFailed = error.why ?? walk.whyRungFailed

    if (node === undefined) {
      // The rung has tried all of its servers.
      walk.index++
      return
    }

    if (node === walk.triedPrimary) walk.primaryCause = cause ?? walk.primaryCause

    // The node has a new incarnation, and has just reported its new position. It may well qualify again.
    if (reason !== 'new-incarnation') walk.exclude(node)
    walk.needsPrimary ||= reason === 'needs-primary'
    walk.restartAt(reason === 'needs-primary' ? primaryRung(walk) : 0)
  }

  /** A replica that has failed the read may have been promoted since. It is then the read's last resort. */
  #readmitPromoted(walk: Walk): void {
    const { primary } = this.cluster
    if (primary !== undefined && primary !== walk.triedPrimary) walk.excluded?.delete(primary)
  }

  /** See `execution/lost-executions.ts`. */
  #excludeLost(walk: Walk, lost: NonNullable<Walk['lost']>): void {
    for (const node of this.cluster.nodes) {
      const isAllowed = node === this.cluster.primary ? lost.allowsPrimary : lost.allowsReplica(node)
      if (!isAllowed) walk.exclude(node)
    }
  }

  /**
   * A caller that stays with its replica does not advance the counter. Otherwise pages of two reads would all begin on the same
   * one of two replicas.
   */
  #nextRoundRobin({ prefers }: ReadRequest): number {
    return prefers?.replica === undefined ? this.#roundRobin++ : this.#roundRobin
  }

  /**
   * Asks the rungs of the read's ladder, from its current rung on, until one decides what to do with the read.
   * Returns this rung and its decision. All rungs get the same `situation`: what is known of the read and of the
   * cluster.
   */
  #choose(walk: Walk, situation: Situation): { readonly rung: Rung; readonly step: Exclude<Step, Vain | undefined> } {
    for (; ; walk.index++) {
      if (walk.index >= walk.request.ladder.length && !walk.isLastResort) {
        walk.isLastResort = true
        walk.index = 0
      }

      const rung = walk.request.ladder[walk.index]
      if (rung === undefined) throw this.notServed(walk)

      const step = walk.isLastResort ? lastResortOf(walk, rung, situation) : rulesOf(rung).step(situation)
      if (step === undefined) continue
      if (step.kind !== 'vain') return { rung, step }
      walk.wait ??= 'skipped'
    }
  }

  /** Everything that a rung may base its decision on. */
  situation(request: ReadRequest, walk?: Walk, turn = 0): Situation {
    const inPool = queuesInPool(request)
    const taken = this.#primarySlots.takenFor(inPool)
    const own = this.#primarySlots.ownOf(request, inPool)
    const now = this.#clock.now()

    return {
      cluster: this.cluster,
      fence: request.fence,
      now,
      excluded: walk === undefined ? this.#unfitFor(request) : walk.excluded,
      fallbacksInFlight: taken,
      ownInFlight: own,
      queuesInPool: inPool,
      lacksConnection: taken > 0 && !hasFairShare(inPool ? own : taken, own, connectionsForReads(this.cluster)),
      hasTurn: walk?.slot !== undefined,
      hasWaited: walk?.wait === 'timed-out',
      allowedWaitMs: () => this.waits.allowedMs(request, now),
      needsPrimary: walk?.needsPrimary,
      pinShare: this.#pinShare,
      writeQuorum: this.writeQuorum,
      cached: request.cached,
      preferred: request.prefers?.replica,
      turn,
    }
  }

  /** The replicas that a walk would exclude from its start. */
  #unfitFor({ share }: ReadRequest): ReadonlySet<Node> | undefined {
    const unfit = this.cluster.unfitFor(isReadPool(share))
    return unfit.size === 0 ? undefined : new Set(unfit.keys())
  }

  /** Counts the read as in flight on its node. The caller must call the returned function when the read has ended. */
  #enter(node: Node, rung: Rung, walk: Walk): Leave {
    const onPrimary = node === this.cluster.primary
    if (onPrimary) this.#notePrimaryRead(node, walk)
    else walk.freeSlot()

    const takesSlot = onPrimary && needsSlot(walk, rung)
    const slot = walk.slot ?? (takesSlot ? this.#primarySlots.enter(walk.request) : undefined)
    walk.slot = undefined
    if (slot !== undefined && (isMovedStream(walk) || isTransactionOfReadPool(walk))) slot()

    node.load.noteWorkStarted()
    this.#pinShare += (Number(rulesOf(rung).pins === true && onPrimary) - this.#pinShare) / PIN_WINDOW
    return () => {
      node.load.noteWorkEnded()
      slot?.()
    }
  }

  #notePrimaryRead(primary: Node, walk: Walk): void {
    const { fence } = walk.request
    walk.triedPrimary = primary
    if (couldUseReplica(walk)) this.waitingRoom.passedBy(fence.kind === 'at' ? fence : undefined)
  }

  #refused(walk: Walk, error: TidemarkError): TidemarkError {
    walk.freeSlot()
    const mayGoOn = walk.request.mayRetry || walk.isFollowing
    const isFinal = !(mayGoOn && error instanceof NotServedError)
    if (isFinal) this.publishRefusal(walk, error)
    return error
  }

  publishRefusal({ wait, waitedMs, request }: Walk, error: TidemarkError): void {
    if (request.quiet !== true) publish('tidemark:refused', () => ({ db: this.cluster.name, code: error.code, wait, waitedMs }))
  }
}

/**
 * If `chosen` may be older than what the read's request has seen, returns another replica that the rung accepts and that is
 * not. Otherwise a request would end up on the primary whenever the rung's choice changes, as between two stuck replicas.
 */
function replicaInOrder({ request }: Walk, rung: Rung, chosen: Node, situation: Situation): Node | undefined {
  const { order, raise } = request
  if (order === undefined || order.allows(chosen, raise)) return undefined

  const older = situation.cluster.nodes.filter(node => !order.allows(node, raise))
  const excluded = new Set([...(situation.excluded ?? []), ...older])
  const other = rulesOf(rung).step({ ...situation, excluded })
  return other?.kind === 'node' && other.role === 'replica' && !excluded.has(other) ? other : undefined
}

/** Asks a rung again when no rung has served the read: see `primary.ts`. */
function lastResortOf(walk: Walk, rung: Rung, situation: Situation): Step {
  const mayEnter = situation.hasTurn || !needsSlot(walk, rung)
  return usesPrimary(rung) ? rulesOf(rung).step({ ...situation, isLastResort: true, hasTurn: mayEnter }) : undefined
}

/** A read with the hint `replica` may be a report, which would overload the next replica too. */
function mayLeave({ request, needsPrimary }: Walk, { role }: Node): boolean {
  return role === 'replica' && request.on !== 'replica' && !needsPrimary
}

/** Like a read-only transaction, such a stream keeps only its slot for moved reads: it may be waiting for another read. */
function isMovedStream({ request, primaryReason }: Walk): boolean {
  return request.isStream === true && (primaryReason === 'replica-stuck' || primaryReason === 'replica-overloaded')
}

/** It may wait for a connection until other transactions end, and those may be waiting for a read that needs its slot. */
function isTransactionOfReadPool({ request: { share } }: Walk): boolean {
  return isReadPool(share) && share.isForOneStatement !== true
}

function needsSlot({ isLastResort }: Walk, rung: Rung): boolean {
  const { hasDefaultLimits } = rulesOf(rung)
  return !isLastResort || hasDefaultLimits !== true
}

/**
 * The index of the first rung that may use the primary. A read that only the primary can run continues at this rung,
 * so the rung's limits apply to it.
 */
function primaryRung({ request: { ladder } }: Walk): number {
  const index = ladder.findIndex(usesPrimary)
  return index < 0 ? ladder.length : index
}

/**
 * Whether a replica could have served a read that goes to the primary, if a replica were known to have the session's
 * writes.
 */
function couldUseReplica({ needsPrimary, request: { fence, ladder } }: Walk): boolean {
  const isBehind = fence.kind === 'at' || (fence.kind === 'primary' && fence.because === 'behind')
  return !needsPrimary && isBehind && ladder.some(takesReplicas)
}
