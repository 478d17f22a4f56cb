/**
 * Keeps a claim for each server that takes writes (a claim: what is known of such a server). Also remembers, for each
 * number of a timeline, which server used it first.
 *
 * **Two timelines with one number.** Two promotions can begin timelines with the same number:
 *
 * 1. The primary dies. A standby is promoted, and begins timeline 2.
 * 2. That server dies, too. Another standby is promoted, which never followed it. So it also begins a timeline 2.
 *
 * The writes of the first timeline 2 are lost, but their positions would seem to lie in the second one. So Tidemark
 * gives the second timeline a new number before it uses that server. That server stores the new number, together with
 * the decision that it is the primary. From then on all processes treat the timeline as an ordinary later one. (A
 * process that has seen only the second timeline cannot know of the problem, until a server tells it the new number.)
 *
 * **One server can begin both**, if it is rebuilt and promoted again between two polls. That looks like a restart, unless the
 * server tells of another promotion, or lacks the decision that it had stored. The decision alone is not enough: a process
 * that sees only the second timeline may store one with the same number.
 *
 * **A claim belongs to a server, not to an address.** If the same incarnation of a server answers at another address, its claim
 * moves there. Otherwise the one promotion would look like two.
 */

import type { Node } from '../node/node.ts'
import { type Observation, renumbered } from '../position/timeline.ts'
import { RecentMap } from '../support/recent-map.ts'
import { type Claim, FIRST_TIMELINE_ID, type KnownBefore } from './claim.ts'

const MAX_INCARNATIONS = 64

export class Claims {
  readonly #byNode = new Map<Node, Claim>()
  /**
   * For each number of a timeline, the server that was first seen to write a timeline with it. `undefined`: that server
   * has been rebuilt since, or takes no writes any more. If it writes a timeline with this number again, that is
   * another one.
   */
  readonly #firstWith = new Map<number, Node | undefined>()
  /** The last claim of each incarnation, and whether it was the first with its timeline ID. It outlasts a change of address. */
  readonly #byIncarnation = new RecentMap<string, { readonly claim: Claim; readonly isFirst: boolean }>(MAX_INCARNATIONS)

  get all(): readonly Claim[] {
    return [...this.#byNode.values()]
  }

  /** Whether `claim` is the only one. */
  isSole(claim: Claim | undefined): boolean {
    return claim !== undefined && this.#byNode.size === 1 && this.#byNode.get(claim.node) === claim
  }

  of(node: Node): Claim | undefined {
    return this.#byNode.get(node)
  }

  /**
   * Updates the claim of a node which has answered that it takes writes. `timeline` is the name of the timeline that it
   * writes, and `timelineId` is the number of that timeline.
   */
  enter(node: Node, timelineId: number, timeline: string, seen: Observation, before: KnownBefore): void {
    this.#moveTo(node, timeline, seen.incarnation)
    this.#update(node, timelineId, timeline, seen, before)
    const claim = this.#byNode.get(node)!
    this.#byIncarnation.set(seen.incarnation, { claim, isFirst: this.isFirst(claim) })
  }

  #moveTo(node: Node, timeline: string, incarnation: string): void {
    const { claim, isFirst } = this.#byIncarnation.get(incarnation) ?? {}
    if (claim?.timeline !== timeline || claim.seen.incarnation !== incarnation || this.#byNode.get(node) === claim) return
    if (this.#byNode.get(claim.node) === claim) this.#byNode.delete(claim.node)
    this.withdraw(node)
    claim.node = node
    this.#byNode.set(node, claim)
    if (isFirst) this.#firstWith.set(claim.timelineId, node)
  }

  #update(node: Node, timelineId: number, timeline: string, seen: Observation, before: KnownBefore): void {
    const known = this.#byNode.get(node)
    const { receivedAt, incarnation } = seen
    const { decided = known?.stored ?? 0 } = seen
    const hasRestarted = known !== undefined && known.seen.incarnation !== incarnation
    const isRebuilt = hasRestarted && known.timeline === timeline && (decided < known.stored || isPromotedAgain(seen, known))
    if (known?.timeline === timeline && !isRebuilt) {
      if (hasRestarted) known.restartedAt = receivedAt
      known.seen = seen
      known.senders = seen.senders ?? known.senders
      known.startedAt = seen.startedAt ?? known.startedAt
      known.promotedAt = seen.promotedAt ?? known.promotedAt
      known.stored = decided
      known.decided = Math.max(known.decided, decided)
      return
    }

    if (isRebuilt) this.#firstWith.set(timelineId, undefined)
    else if (!this.#firstWith.has(timelineId)) this.#firstWith.set(timelineId, node)
    this.#byNode.set(node, {
      node,
      timelineId,
      timeline,
      seen,
      senders: seen.senders,
      startedAt: seen.startedAt,
      promotedAt: seen.promotedAt,
      before,
      since: receivedAt,
      standbyUntil: before.role === 'replica' ? before.at : undefined,
      restartedAt: Number.NEGATIVE_INFINITY,
      isStray: false,
      isToOutbid: false,
      keepsTimelineId: seen.executed !== undefined,
      decided,
      stored: decided,
    })
  }

  /** Removes the claim of a node that has answered that it takes no writes. */
  withdraw(node: Node): void {
    const claim = this.#byNode.get(node)
    this.#byNode.delete(node)
    if (node.role === 'replica') this.#byIncarnation.delete(node.incarnation!)
    // If it takes writes again with the same number, it has been rebuilt: a mere promotion would give it a later
    // number.
    if (claim !== undefined && this.isFirst(claim)) this.#firstWith.set(claim.timelineId, undefined)
  }

  /** The node has left the cluster. */
  forget(node: Node): void {
    this.#byNode.delete(node)
    for (const [timelineId, first] of this.#firstWith) {
      if (first !== node) continue
      // The node may join again with the same timeline, unless another server has that number by then.
      if (this.all.some(claim => claim.timelineId === timelineId)) this.#firstWith.set(timelineId, undefined)
      else this.#firstWith.delete(timelineId)
    }
  }

  /** Whether this server was the first that was seen to write a timeline with this number. */
  isFirst({ node, timelineId }: Claim): boolean {
    return this.#firstWith.get(timelineId) === node
  }

  /**
   * Returns a new number for the server's timeline. The timeline needs one if another timeline has had the same number,
   * or if its number is not above `after`, the number of the previous primary's timeline. The server is not used as
   * the primary before it has stored the new number. `undefined`: the timeline keeps its number.
   */
  newTimelineIdFor(claim: Claim, after: number): number | undefined {
    let { timelineId } = claim
    if (timelineId === FIRST_TIMELINE_ID || claim.keepsTimelineId || (this.isFirst(claim) && timelineId > after)) return undefined
    while (this.#firstWith.has(timelineId) || timelineId <= after) timelineId = renumbered(timelineId)
    return timelineId
  }
}

function isPromotedAgain({ promotion }: Observation, known: Claim): boolean {
  return promotion !== undefined && promotion !== known.seen.promotion
}
