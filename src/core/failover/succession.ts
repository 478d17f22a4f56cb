/**
 * Keeps the evidence on which server is the primary, and applies the choice of `choose-primary.ts`.
 *
 * **Decisions.** When a process has chosen between servers, it stores a decision on the chosen one. A decision is a
 * number, greater than those of all other servers that take writes. It is replicated like all data. A process that has
 * just started, or has missed something, takes the server with the greatest number. One process may see that the primary
 * goes on after a promotion, and another may miss it. Then the first one stores the greater number. If no decision can be
 * stored, the other evidence still counts.
 */

import type { GtidSnapshot } from '../gtid/term.ts'
import type { Node } from '../node/node.ts'
import type { Observation } from '../position/timeline.ts'
import type { Choice } from './choice.ts'
import { choosePrimary } from './choose-primary.ts'
import {
  type Claim,
  FIRST_TIMELINE_ID,
  isFollowed,
  isLive,
  type KnownBefore,
  nextOperatorDecision,
  operatorRankOf,
  standbysOf,
} from './claim.ts'
import { Claims } from './claims.ts'
import { type Evidence, isCandidate, isNewer, isOperatorsChoice, isPromotedInDowntime, passedOverBy } from './evidence.ts'
import { hasOnlyCascade } from './followers.ts'
import { isPromoted } from './gtid-claims.ts'

/** A server that was promoted while the primary went on. */
export interface Stray {
  readonly stray: Claim
  readonly primary: Node
}

export class Succession implements Evidence {
  readonly nodes: readonly Node[]
  readonly claims = new Claims()
  inUse: Claim | undefined
  appointed: Evidence['appointed']
  hasRested = false
  /** The result of the last {@link decide}. */
  choice: Choice = { action: 'keep', rule: 'start' }
  readonly #strays: Stray[] = []
  /** The number that this process gave to the last promotion of a server with GTIDs. */
  #lastTimelineId = FIRST_TIMELINE_ID

  /** `nodes`: the cluster's own list, which changes with it. */
  constructor(nodes: readonly Node[]) {
    this.nodes = nodes
  }

  /**
   * Whether a promoted server may still become the primary. It waits for an answer of the primary in use (or for its
   * silence), or for a new number of its own timeline.
   */
  get isOpen(): boolean {
    const { choice } = this
    if (choice.action === 'renumber') return true
    if (this.claims.isSole(this.inUse)) return false
    // No answer of the primary in use decides between two equals, and its silence does not overrule its standby.
    const refusal = choice.action === 'refuse' ? choice.refusal.kind : undefined
    if (this.appointed !== undefined || refusal === 'split-brain' || refusal === 'still-followed') return false
    return this.claims.all.some(claim => isCandidate(claim, this) && isLive(claim))
  }

  /** Records the answer of a server with GTIDs that takes writes. */
  claimWithGtids(node: Node, seen: GtidSnapshot, before: KnownBefore): void {
    const isNew = isPromoted(seen, before, this.claims.of(node), this.inUse)
    if (isNew) this.claims.withdraw(node)
    this.claims.enter(node, isNew ? ++this.#lastTimelineId : FIRST_TIMELINE_ID, seen.executed.server, seen, before)
    // No server stores the operator's decision, so a standby cannot have replicated it.
    if (isNew) this.claims.of(node)!.decided = this.inUse?.decided ?? 0
  }

  /** Records the answer of a node that takes writes, on the timeline with the name `timeline` and the number `timelineId`. */
  claim(node: Node, timelineId: number, timeline: string, seen: Observation, before: KnownBefore): void {
    this.claims.enter(node, timelineId, timeline, seen, before)
  }

  /** Records the answer of a node that takes no writes. */
  withdraw(node: Node): void {
    this.claims.withdraw(node)
  }

  /** The node has left the cluster. */
  leave(node: Node): void {
    this.claims.forget(node)
    if (this.inUse?.node === node) this.inUse = undefined
    if (this.appointed?.node === node) this.appointed = undefined
  }

  /** To be called after a time in which no server was polled. */
  resume(): void {
    this.hasRested = true
  }

  /** Records the choice of an authority or the operator. `undefined`: takes the choice back. */
  appoint(node: Node | undefined, isOperators: boolean): void {
    this.appointed = node && { node, by: isOperators ? 'operator' : 'authority' }
  }

  /**
   * Records that the primary in use still takes writes: it has answered a poll that was sent at `sentAt`. So every server
   * that was promoted before is a stray, unless a standby was pointed at it. That standby's answer may come a moment
   * later. So the decision against a stray waits until all standbys have answered.
   */
  answered(sentAt: number): void {
    if (this.hasRested || (this.claims.isSole(this.inUse) && !this.inUse?.isToOutbid)) return
    const isPointedAt = (claim: Claim) => isFollowed(claim, this.nodes) && !hasOnlyCascade(claim, this.nodes)
    const hasReason = (claim: Claim) => isOperatorsChoice(claim, this) || isPointedAt(claim)
    const isNew = (claim: Claim) => isNewer(claim, this) && !isPromotedInDowntime(claim, this) && claim.since <= sentAt
    for (const claim of this.claims.all) if (isNew(claim) && !hasReason(claim)) this.#noteStray(claim)
    const standbys = standbysOf(this.nodes)
    for (const claim of this.claims.all) {
      if (!claim.isToOutbid || standbys.some(({ health }) => health.observedAt < claim.since)) continue
      claim.isToOutbid = false
      if (!hasReason(claim)) outbid(this.inUse!, [claim])
    }
  }

  /** The strays that were found since the last call. */
  takeStrays(): readonly Stray[] {
    return this.#strays.splice(0)
  }

  /** Chooses the primary by the present evidence, and applies the choice. */
  decide(): Choice {
    const previous = this.inUse
    // A primary that has become a standby is in use no more.
    if (this.appointed === undefined && previous?.node.health.reachable && previous.node.role !== 'primary')
      this.inUse = undefined
    const { nodes, claims, inUse, appointed, hasRested } = this
    this.choice = choosePrimary({ nodes, claims, inUse, appointed, hasRested })
    this.#apply(this.choice, previous)
    return this.choice
  }

  #apply(choice: Choice, previous: Claim | undefined): void {
    const { rule, strays = [], passedOver = [] } = choice
    for (const claim of strays) this.#noteStray(claim)
    for (const claim of passedOver) claim.isStray = true
    if (choice.action === 'refuse' && rule === 'start') this.inUse = undefined
    if (choice.action === 'refuse' || choice.action === 'keep') return

    const { claim, overruled } = choice
    const isChange = claim.node !== previous?.node
    const rivals = this.claims.all.filter(isLive).concat(previous ?? [])
    if (overruled !== undefined) outbid(claim, [overruled])
    if (!isChange) claim.decided = Math.max(claim.decided, previous.decided)
    if (rule === 'operator') outbid(claim, rivals, this.nodes)
    else if (rule !== 'authority' && isChange) outbid(claim, rivals)
    if (choice.action === 'renumber') return

    this.inUse = claim
    this.hasRested = false
    // The server was chosen although others take writes. They do not take over when it falls silent.
    if (previous === undefined || rule === 'operator') for (const other of passedOverBy(claim, this)) other.isStray = true
    // The operator's choice has become a decision, which other processes follow. From now on the evidence counts again.
    if (rule === 'operator') this.appointed = undefined
    // The server's last answer is evidence like every later one: it may fall silent before the next.
    if (isChange) this.answered(claim.seen.sentAt)
  }

  #noteStray(claim: Claim): void {
    claim.isStray = claim.isToOutbid = true
    this.#strays.push({ stray: claim, primary: this.inUse!.node })
  }
}

/**
 * Gives the decision for this server a greater number than its rivals have, so that other processes choose it, too.
 * `known` is given when the operator has decided. Then the number must also exceed every decision that these nodes know
 * of: a standby may know of a decision for a primary that is gone.
 */
function outbid(claim: Claim, rivals: readonly Claim[], known?: readonly Node[]): void {
  // A server with GTIDs stores no decisions, so no other process would learn of this one.
  if (claim.seen.executed !== undefined && known === undefined) return
  const claimed = rivals.filter(({ node }) => node !== claim.node).map(({ decided }) => decided)
  const stored = (known ?? []).filter(node => node !== claim.node).map(({ position }) => position.decided)
  const most = Math.max(-1, ...claimed, ...stored)
  const isNewChoice = known !== undefined && most >= 0 && operatorRankOf(claim.decided) <= operatorRankOf(most)
  if (isNewChoice) claim.decided = nextOperatorDecision(most)
  else if (claim.decided <= most) claim.decided = most + 1
}
