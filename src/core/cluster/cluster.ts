/**
 * Keeps this process's picture of the cluster: which nodes may serve, their positions, and which node is the primary.
 *
 * **The problem.** Reads are routed by remembered answers. Those arrive on many connections and in any order, while servers
 * restart and change roles. So all news passes through this class: answers (`observe`), missing answers (`lose`), and the
 * positions of commits (`primaryAt`). Answers are ordered by the time when their query was *sent*. A late answer changes
 * nothing, so it cannot bring back a position from before a restart.
 *
 * **Example.**
 *
 * 1. A read needs LSN 500. The only replica was last seen at 480, so the read waits in the waiting room.
 * 2. The monitor sends the replica a position query (a *poll*). The answer is LSN 510.
 * 3. {@link Cluster.observe} updates the `Node`, and checks that it may serve. If more than its position had changed, it
 *    would also choose the primary anew (`failover/standing-choice.ts`).
 * 4. The waiting room hears of the change, and the read is routed again.
 *
 * **Order of reading.**
 *
 * 1. This file, from `observe`. It uses `node/node.ts`, `failover/choose-primary.ts` and, for MySQL,
 *    `gtid/gtid-tracker.ts`.
 * 2. `cluster-positions.ts`, the base class: compares positions with the primary's.
 * 3. `monitor.ts`: when a node is polled. `renewal.ts`: when the monitor connects anew.
 * 4. `waiting-room.ts` and `target.ts`: waits for replication.
 * 5. `authority.ts`: a failover manager names the primary.
 * 6. `connect-deadlines.ts` and `staggered-start.ts`: how long requests wait for a connection.
 */

import { DEFAULT_NAME, publish } from '../events/events.ts'
import type { Choice } from '../failover/choice.ts'
import { type Claim, FIRST_TIMELINE_ID, isFromBeforePromotion, type KnownBefore } from '../failover/claim.ts'
import { divergedStandbyProblem } from '../failover/diverged-standby.ts'
import { declaredAddressOf, duplicateProblemOf, resolveDuplicates } from '../failover/duplicate-nodes.ts'
import { isRepetition, standingClaim } from '../failover/standing-choice.ts'
import { Succession } from '../failover/succession.ts'
import { SystemCheck } from '../failover/system-check.ts'
import { whyNoPrimary, whyNoSuccessor, whyRefused } from '../failover/why-refused.ts'
import { GtidTracker } from '../gtid/gtid-tracker.ts'
import { isGtidSnapshot } from '../gtid/term.ts'
import type { Node, NodeConfig, NodeProblem } from '../node/node.ts'
import { differenceOf, type NodeView, type NodeViews } from '../node/node-view.ts'
import { Ancestry } from '../position/failover-verdict.ts'
import { isLater, lineageOf, type Observation, splitTimeline } from '../position/timeline.ts'
import { ClusterPositions } from './cluster-positions.ts'
import { type Differences, DifferingReplicas } from './differing-replicas.ts'

export interface ClusterOptions {
  /** The cluster's name in events, for processes with several clusters. Default {@link DEFAULT_NAME}. */
  readonly name?: string | undefined
  /** The region of this process; nodes of the same region are preferred. Default none. */
  readonly region?: string | undefined
}

/**
 * The decision of a process or an operator that `node` is the primary. If several servers take writes, the decision
 * with the greatest number wins: see `succession.ts`.
 */
export interface Decision {
  readonly node: Node
  readonly number: number
  /** A new timeline ID for the node, such as 2.001, if another timeline has the same ID. Default: the timeline keeps its ID. */
  readonly epoch?: number | undefined
}

/** A server is asked again for its stored decisions on the primary when its last answer is older than this. */
const DECISIONS_STALE_MS = 5_000

export class Cluster extends ClusterPositions {
  /** The region of this process. Nodes in it are preferred. */
  readonly region: string | undefined
  /** @internal */
  readonly differing = new DifferingReplicas()
  readonly #systemCheck = new SystemCheck(this)
  /** When the primary's present timeline was seen first. */
  #timelineSince = Number.NEGATIVE_INFINITY
  /** The last primary, also after it has lost that role. */
  #lastPrimary: Node | undefined
  /** Why none of the writable servers is used as the primary. `undefined` if one is used, or none accepts writes. */
  dispute: string | undefined
  /** @internal Called when a request has waited for a connection to the primary, and waits on. `Database` sets this function. */
  onLongWait: (waitedMs: number) => void = () => {}
  #succession = new Succession(this.nodes)
  /** Whether {@link resume} is recording the answers of all nodes. The primary is chosen after the last one. */
  #isEntering = false
  /** The answers that wait meanwhile to be compared with the primary's. */
  readonly #entered: [Node, Observation][] = []
  /** Brings back what was known of the system before a provisional switch (`system-check.ts`). */
  #restoreFormer: (() => void) | undefined

  constructor(nodes: readonly NodeConfig[], options: ClusterOptions = {}) {
    super(options.name ?? DEFAULT_NAME, nodes)
    this.region = options.region
  }

  /** The id of the database system that this cluster replicates. Nodes of other systems are not used. */
  get system(): string | undefined {
    return this.#systemCheck.system
  }

  /** Removes a node from the cluster. It gets no more statements, and its position does not count any more. */
  override remove(node: Node): void {
    super.remove(node)
    if (this.primary === node) this.primary = undefined
    this.#succession.leave(node)
    this.setProblem(node, { reason: 'was removed' })
    if (this.dispute !== undefined) this.#choose()
    this.changed(node)
  }

  /**
   * Records a node's reported role and position, checks that the node may serve, chooses the primary, and notifies the
   * listeners. Ignores an observation that is older than the previous one, or from a server that the address has left.
   */
  observe(node: Node, seen: Observation): void {
    // Even a late poll counts here, because the answers that overtake it lack this fact.
    node.position.noteReceiver(seen)
    const isLate = seen.sentAt < node.health.observedAt
    // Behind a balanced address, a late answer may be the newest one of its server.
    if (isLate && node.balanced) this.noteServer(node, seen)
    // A node that has left the cluster may still answer an earlier position query.
    if (isLate || !this.nodes.includes(node)) return
    if (node.hasMovedFrom(seen)) return
    if (isFromBeforePromotion(seen, this.#succession.claims.of(node))) return

    const standing = this.#standingClaim(node, seen)
    const { health, incarnation, role } = node
    const { applied, timeline } = node.position
    const before: KnownBefore = { at: health.observedAt, applied, timeline, incarnation, role }
    this.#recordContact(node, seen)
    this.#recordSystem(node, seen)

    const isSameIncarnation = before.incarnation === seen.incarnation && node.role === seen.role
    if (standing === undefined) this.#recordIdentity(node, seen, isSameIncarnation)
    this.#recordPosition(node, seen, isSameIncarnation)

    this.#checkUsable(node, seen, before)
    if (standing === undefined) this.#choose()
    else this.#follow(standing)

    const isSameLog = before.timeline === node.position.timeline && node.position.timeline === this.timeline
    if (node.role === 'replica' && isSameIncarnation && isSameLog)
      node.replay.learn(this.log, before, node.position.applied, seen.sentAt)
    this.noteServer(node, seen)
    this.changed(node)
  }

  /** The primary's claim, if this answer cannot change the choice. A rival that was removed counts until the next choice. */
  #standingClaim(node: Node, seen: Observation): Claim | undefined {
    if (this.#isEntering || this.rivalTimelines.isWriting || !isRepetition(node, seen)) return undefined
    return standingClaim(this.#succession)
  }

  #recordContact(node: Node, seen: Observation): void {
    node.health.noteAnswer(seen)
    if (seen.applied !== undefined || isGtidSnapshot(seen)) node.position.noteLocated(seen.sentAt)
    node.position.noteDecision(seen, node.incarnation === seen.incarnation)
  }

  #recordSystem(node: Node, seen: Observation): void {
    if (this.#systemCheck.learn(node, seen)) this.#leaveSystem([node])

    const isOwnSystem = seen.system === this.system
    node.health.noteSystem(isOwnSystem)
    if (!isOwnSystem) node.position.forgetDecision()
  }

  #recordIdentity(node: Node, seen: Observation, isSameIncarnation: boolean): void {
    node.noteIdentity(seen)
    node.position.noteRecord(seen, isSameIncarnation)
    this.#resolveDuplicates(node, seen)
  }

  #recordPosition(node: Node, seen: Observation, isSameIncarnation: boolean): void {
    const timeline = seen.epoch === undefined ? undefined : lineageOf(seen.system, seen.epoch)
    if (isGtidSnapshot(seen) && seen.system === this.system) {
      this.numbering ??= new GtidTracker(this.nodes, this.log)
      this.numbering.observe(node, seen)
    } else {
      node.position.noteLsn(timeline, seen.applied, isSameIncarnation)
    }
    if (seen.refusal !== undefined) node.position.noteTimelineOnly(timeline)

    // After a restore or a crash, the primary's WAL may end earlier than before.
    const isRestart = node === this.#lastPrimary && !isSameIncarnation && seen.role === 'primary' && timeline === this.timeline
    if (isRestart && seen.applied !== undefined && seen.applied < (this.log.newest ?? 0n)) this.log.clear()
  }

  /** A node that has only diverged serves nothing, but its role still counts for the choice of the primary. */
  #checkUsable(node: Node, seen: Observation, before: KnownBefore): void {
    const mismatch = this.#systemCheck.problemOf(node, seen) ?? duplicateProblemOf(node) ?? this.differenceOf(node)
    const problem = mismatch ?? this.#divergenceOf(node) ?? divergedStandbyProblem(node, this, this.#timelineSince, seen.sentAt)
    this.setProblem(node, problem)

    if (mismatch === undefined) this.#enterRole(node, seen, before)
    else this.#succession.withdraw(node)
  }

  /** @internal Notes only the role and the backlog of the server that has given this answer at the node's address. */
  noteServer(node: Node, seen: Observation): void {
    if (this.#isEntering) this.#entered.push([node, seen])
    else if (seen.system === this.system) node.servers.note(seen, this.progressOf(seen))
  }

  /** Records where a new connection of this kind looks for tables. Call it before the connection's first use. */
  noteView(node: Node, kind: keyof NodeViews, view: NodeView): void {
    node.views[kind] = view
    this.differing.forget()
    for (const each of this.#refuseDiffering()) this.changed(each)
  }

  /** Why statements would mean something else on `node` than on the primary. `undefined`: no difference is known. */
  differenceOf(node: Node): NodeProblem | undefined {
    const primary = this.#lastPrimary
    if (primary === undefined) return undefined

    const views = { own: node.views, primary: primary.views, hasReadPool: this.differing.hasReadPool }
    const reason = differenceOf(views, node.role === 'primary' && !node.balanced)
    return reason === undefined ? undefined : { reason }
  }

  /** @internal The replicas that would give the read pool, or the other pools, other rows than the primary. */
  unfitFor(isReadPool: boolean): Differences {
    return this.differing.of(this.nodes, this.#lastPrimary, isReadPool)
  }

  /**
   * Records that the node could not be reached. It is not used until it responds again. `wasPolled`: the failure was an
   * unanswered position query. Default false.
   */
  lose(node: Node, problem: NodeProblem, wasPolled = false): void {
    if (!this.nodes.includes(node)) return
    node.health.noteUnreachable(wasPolled)
    this.setProblem(node, problem)
    this.#choose()
    this.changed(node)
  }

  /**
   * Records the responses of all nodes after a period without polling, at startup or after the process was idle. `enter`
   * calls `observe` and `lose`, and the primary is chosen once all responses are known.
   */
  resume(enter: () => void): void {
    this.#succession.resume()
    // The newest entry is from before the pause. A replica that lacks only the last commits would seem stale by the whole pause.
    for (const log of this.term?.logs.values() ?? [this.log]) log.clear()
    this.#isEntering = true
    try {
      enter()
    } finally {
      this.#isEntering = false
      this.#choose()
      for (const [node, seen] of this.#entered.splice(0)) this.noteServer(node, seen)
    }
    for (const node of this.nodes) this.changed(node)
  }

  /** Records that an authority or the operator has chosen `node` as the primary. `undefined` withdraws the choice. */
  appoint(node: Node | undefined, isOperators = false): void {
    const { primary, dispute } = this
    this.#succession.appoint(node, isOperators)
    this.#choose()
    // The old primary may still take writes. Its connections must not commit any until the next poll.
    const last = this.#lastPrimary
    if ((this.primary !== primary || this.dispute !== dispute) && last !== undefined && this.nodes.includes(last))
      this.changed(last)
  }

  /**
   * Whether {@link resume} is still recording the responses of all nodes. Until then, this process knows only a part of the
   * cluster's state.
   */
  get isIncomplete(): boolean {
    return this.#isEntering
  }

  /** The operator's or the authority's choice, if there is one. */
  get appointed(): Node | undefined {
    return this.#succession.appointed?.node
  }

  /** @internal The last choice of the primary, with its rule. */
  get choice(): Choice {
    return this.#succession.choice
  }

  /** @internal Why a promoted server does not replace the unreachable primary `node`. `undefined`: none is refused. */
  whyNotReplaced(node: Node): string | undefined {
    const isPrimary = this.primary === undefined ? node.role !== 'replica' : node === this.primary
    return isPrimary ? whyNoSuccessor(node, this.choice, this.#succession) : undefined
  }

  /** Whether a server was promoted, and it is not known yet whether it replaces the primary. */
  get isContested(): boolean {
    return this.#succession.isOpen
  }

  /** Whether a server is chosen as the primary, and is used as soon as its timeline has a new number (`claims.ts`). */
  get isRenumbering(): boolean {
    return this.choice.action === 'renumber'
  }

  /**
   * Whether to query `node` for its stored decisions about which server is the primary. They matter in these cases:
   *
   * - Several servers accept writes, or none does, or a node knows a newer decision than the primary.
   * - Another process may have given the node's timeline a new number, because another timeline has the same one.
   */
  needsDecisions(node: Node): boolean {
    const { position, health } = node
    const { timeline, toldAt } = position
    if (
      this.#succession.claims.all.length > 1 ||
      !this.writable ||
      this.nodes.some(node => node.position.decided > this.primary!.position.decided)
    )
      return true
    const timelineId = timeline === undefined ? undefined : splitTimeline(timeline)?.timelineId
    const isOfOthers = this.timeline !== timeline && timelineId === Math.floor(splitTimeline(this.timeline!)?.timelineId ?? 0)
    return isOfOthers || (timelineId !== FIRST_TIMELINE_ID && health.observedAt - toldAt > DECISIONS_STALE_MS)
  }

  /**
   * A choice of primary that the chosen server has not stored yet. Processes that start later read it on that server, and so
   * choose the same primary. `undefined`: there is nothing to store.
   */
  get decision(): Decision | undefined {
    const { choice, inUse } = this.#succession
    if (choice.action === 'renumber') return { node: choice.claim.node, number: choice.claim.decided, epoch: choice.timelineId }
    if (inUse === undefined || inUse.node !== this.primary || !inUse.node.usable || inUse.decided <= inUse.node.position.decided)
      return undefined
    return { node: inUse.node, number: inUse.decided }
  }

  /** Records whether the server has stored the decision that it is the primary (`isLeft`), or has refused to. */
  leftDecision({ node, number, epoch }: Decision, isLeft: boolean): void {
    const claim = this.#succession.claims.of(node)
    if (isLeft) {
      node.position.noteStoredDecision(number)
      if (claim !== undefined) claim.stored = node.position.decided
    } else if (epoch !== undefined && claim !== undefined) {
      claim.keepsTimelineId = true
      this.#choose()
      this.changed(node)
    }
  }

  /** Whether the primary accepts writes, as far as is known. */
  get writable(): boolean {
    return this.primary?.usable === true
  }

  /** The address through which to use the chosen server, now that `node` has given the answer `seen`. */
  #preferredAddress(node: Node, seen: Observation): Node | undefined {
    const { appointed, inUse } = this.#succession
    const chosen = (appointed ?? inUse)?.node
    const declared = chosen && declaredAddressOf(chosen, this.nodes)
    if (declared !== node || node === inUse?.node) return declared ?? chosen

    // The address in use gives way only to an answer that makes the declared one the primary at once.
    const hasPosition = seen.applied !== undefined || isGtidSnapshot(seen)
    return hasPosition && this.differenceOf(node) === undefined ? node : chosen
  }

  #resolveDuplicates(node: Node, seen: Observation): void {
    const displaced = resolveDuplicates(node, this.nodes, this.#preferredAddress(node, seen))
    if (displaced === undefined) return
    this.setProblem(displaced, duplicateProblemOf(displaced))
    this.#succession.withdraw(displaced)
  }

  #divergenceOf(node: Node): NodeProblem | undefined {
    const reason = this.numbering?.problemOf(node)
    return reason === undefined ? this.rivalTimelines.problemOf(node) : { reason }
  }

  /** Compares each replica's GTID set with the primary's. A replica that has another problem keeps that one. */
  #compareReplicas(numbering: GtidTracker): void {
    for (const node of this.nodes) {
      if (node.role !== 'replica' || node.position.executed === undefined) continue
      const isOwnProblem = node.problem?.reason === numbering.problemOf(node)
      numbering.compare(node)
      if (isOwnProblem) this.setProblem(node, this.#divergenceOf(node))
    }
  }

  /** Forgets the primary and its timeline, because the answers of `members` have shown that this is another system. */
  #leaveSystem(members: readonly Node[]): void {
    const { appointed } = this.#succession
    this.#succession = new Succession(this.nodes)
    this.#succession.appointed = appointed
    this.primary = this.#lastPrimary = this.timeline = this.ancestry = this.numbering = undefined
    this.log.clear()
    for (const other of this.nodes) {
      if (members.includes(other)) continue
      other.position.forgetDecision()
      other.position.forgetGtids()
      if (other.usable) this.setProblem(other, { reason: `seems to belong to another system than ${members[0]!.id}` })
    }
  }

  /** Takes the replicas out of use on which statements would mean something else than on the primary, and returns them. */
  #refuseDiffering(): Node[] {
    const differing = this.nodes.filter(node => node.usable && node !== this.primary && this.differenceOf(node) !== undefined)
    for (const node of differing) this.setProblem(node, this.differenceOf(node))
    return differing
  }

  /** Tells {@link Succession}, which chooses the primary, whether the node takes writes. */
  #enterRole(node: Node, seen: Observation, before: KnownBefore): void {
    if (node.role !== 'primary' || node.balanced) {
      this.#succession.withdraw(node)
      if (this.primary === node) this.primary = undefined
      return
    }

    if (isGtidSnapshot(seen)) this.#succession.claimWithGtids(node, seen, before)
    else {
      // Without a position in this very answer, an older one must not be recorded as the primary's present position.
      if (seen.applied === undefined && seen.refusal === undefined) return
      if (seen.epoch === undefined || node.position.timeline === undefined) return
      this.#succession.claim(node, seen.epoch, node.position.timeline, seen, before)
    }

    if (node === this.#succession.inUse?.node) this.#succession.answered(seen.sentAt)
  }

  /**
   * Returns a function that restores the present knowledge of the primary, for a switch back to this system. Without that
   * knowledge, Tidemark could choose a deposed primary, and would not cut the connections to the other system's primary.
   */
  #saveSystem(): () => void {
    const { primary, timeline, ancestry } = this
    const [succession, lastPrimary, nodes] = [this.#succession, this.#lastPrimary, [...this.nodes]]
    return () => {
      succession.appointed = this.#succession.appointed
      for (const node of nodes) if (!this.nodes.includes(node)) succession.leave(node)
      this.#succession = succession
      this.#lastPrimary = lastPrimary
      this.primary = this.nodes.find(node => node === primary)
      this.timeline = timeline
      this.ancestry = ancestry
    }
  }

  /** Starts afresh if the addresses lead to a new system, or goes on with the former one. Returns whether the system has changed. */
  #followSwitch(): boolean {
    const { former } = this.#systemCheck
    const answers = this.#systemCheck.followSwitch(this.#lastPrimary)
    if (answers === undefined) return false
    if (former === undefined) this.#restoreFormer = this.#saveSystem()
    this.#leaveSystem([...answers.keys()])
    if (this.system === former) this.#restoreFormer!()
    this.#observeAgain(answers)
    return true
  }

  /** Starts afresh if the first answer was not from the cluster's system. Returns whether it has. */
  #settleSystem(): boolean {
    const answers = this.#systemCheck.settle(this.#lastPrimary)
    if (answers === undefined) return false
    this.#leaveSystem([...answers.keys()])
    this.#observeAgain(answers)
    return true
  }

  #observeAgain(answers: ReadonlyMap<Node, Observation>): void {
    this.resume(() => {
      for (const [node, seen] of answers) this.observe(node, seen)
    })
  }

  #choose(): void {
    if (this.#isEntering || this.#settleSystem() || this.#followSwitch()) return
    const choice = this.#succession.decide()
    const chosen = choice.action === 'use' ? choice.claim : undefined
    this.dispute = choice.action === 'refuse' ? whyNoPrimary(choice.refusal) : this.#systemCheck.dispute
    // While the chosen server's timeline gets its new number, the old primary gets no writes: the chosen one would lack them.
    if (chosen === undefined && choice.action !== 'keep') this.primary = undefined
    this.#follow(chosen)
    this.rivalTimelines.enter(chosen, this.nodes, node => this.#succession.claims.of(node))
    for (const { stray, primary } of this.#succession.takeStrays()) {
      publish('tidemark:stray', () => ({ db: this.name, node: stray.node.id, primary: primary.id, lineage: stray.timeline }))
    }

    for (const node of this.nodes) {
      if (node.usable) this.setProblem(node, this.rivalTimelines.problemOf(node))
      const claim = this.#succession.claims.of(node)
      if (claim === undefined || !node.health.reachable) continue
      this.setProblem(node, claim === chosen ? undefined : { reason: whyRefused(claim, choice, this.#succession) })
    }
  }

  /** Takes in the chosen server's last answer, and compares the replicas' GTID sets with it. Every answer needs this. */
  #follow(chosen: Claim | undefined): void {
    if (chosen !== undefined) this.#accept(chosen)
    if (this.term !== undefined) this.#compareReplicas(this.numbering!)
  }

  /** Makes this server the primary. */
  #accept(claim: Claim): void {
    const { node, timeline: claimed, seen } = claim
    const timeline = isGtidSnapshot(seen) ? this.numbering!.accept(node, seen) : claimed
    if (timeline !== this.timeline && !isGtidSnapshot(seen)) {
      this.log.clear()
      this.#timelineSince = seen.sentAt
      this.ancestry = this.#ancestryOf(claim)
    }

    const isNew = this.primary !== node || isLater(timeline, this.timeline)
    const previous = this.#lastPrimary
    this.#lastPrimary = node
    this.primary = node
    this.flushed = seen.flushed
    this.timeline = timeline
    if (node.position.applied !== undefined && !isGtidSnapshot(seen)) this.log.record(seen.sentAt, node.position.applied)
    if (node !== previous) this.#refuseDiffering()
    if (isNew) publish('tidemark:primary', () => ({ db: this.name, node: node.id, previous: previous?.id, lineage: timeline }))
  }

  /**
   * Returns which older timelines the new primary's timeline descends from, as far as is known. This process
   * may have seen the server as a standby, without a restart since. Then its timeline includes everything that it had
   * applied as a standby.
   *
   * It may have followed another timeline after its last poll. But a promotion takes a greater ID than any that the server
   * knows, so the very next ID rules that out. Then all that it has replayed belongs to the known timeline.
   */
  #ancestryOf({ timeline, timelineId, seen, before, promotedAt }: Claim): Ancestry {
    const known = this.ancestry
    const wasStandby = before.role === 'replica' && before.incarnation === seen.incarnation
    const witnessed = known !== undefined && wasStandby && before.timeline === known.timeline
    if (!witnessed || before.applied === undefined) return new Ancestry(timeline)

    const isNext = splitTimeline(known.timeline)?.timelineId === timelineId - 1
    return known.continuedBy(timeline, isNext && promotedAt !== undefined ? promotedAt : before.applied)
  }
}
