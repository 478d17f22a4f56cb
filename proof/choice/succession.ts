/**
 * Decides which server is the primary (rule 8 in ARCHITECTURE.md), when several servers take writes, or the primary
 * falls silent.
 *
 * **The danger.** A standby that is promoted by mistake looks like one that is promoted for a good reason: it takes
 * writes, in a newer history. If Tidemark followed the newest writer, it would send all writes to a server that
 * somebody will throw away.
 *
 * **The evidence**, the strongest first. (The *primary in use* is the one that this process has used until now.)
 *
 * 1. An authority has chosen: the operator, or whatever chooses the primary in this installation. Tidemark follows it.
 * 2. A stored decision for another server is newer than that for the primary in use. See "Decisions" below.
 * 3. A standby follows a newer history. Somebody has set this up, so that history is meant to go on. Against this, only
 *    a decision of the operator counts.
 * 4. The primary in use answers. It stays the primary. A server that was promoted beside it is a *stray*, and remains
 *    one when the primary falls silent later.
 * 5. The primary in use has restarted, and a standby still follows it. It stays the primary. A server that was
 *    promoted meanwhile is a stray.
 * 6. The primary in use is silent, has restarted, or follows another server itself. Then a server that was promoted
 *    meanwhile takes over, unless it is a stray.
 *
 * "Answers" means: the primary has answered a question that was sent after the promotion was seen.
 *
 * "Silent" means: the primary has left {@link SILENT_AFTER} questions in a row unanswered. One is not enough. A
 * primary may stall for a second while somebody promotes a standby by mistake, and it is still the primary. Processes
 * ask at different moments. So after a single question some would keep the primary and others would leave it,
 * permanently. If another database system answers at the primary's address, the question counts as unanswered.
 *
 * "Has restarted" means: since the promoted server was last seen as a standby. The primary may have died and come back
 * unnoticed, and may have been replaced in between. Or somebody promotes the other server by mistake later. So first
 * every standby is asked again, and no server is used for this moment.
 *
 * **Decisions.** When a process has chosen between servers, it stores a decision on the chosen one. A decision is a
 * number, greater than those of all other servers that take writes. It is replicated like all data. A process that has
 * just started, or has missed something, takes the server with the greatest number. So all processes agree in the end.
 * One process may see that the primary goes on after a promotion, and another may miss it. Then the first one stores
 * the greater number. If no decision can be stored, the other evidence still counts.
 *
 * **At the start** there is no primary in use.
 *
 * - If a single server takes writes, it is the primary.
 * - If several servers take writes, the one with the newest decision is the primary. Without decisions, it is the one
 *   that standbys follow. Without such evidence, no server is used.
 * - A standby may know of a newer decision or a newer history than every server that takes writes. Then the real
 *   primary cannot be reached, and all writes to the other servers would be lost. So no server is used.
 *
 * **After a time in which this process asked no server**, it does not know whether the primary was silent then. So the
 * primary's answer now is no evidence against a server that was promoted meanwhile. The process decides between the two
 * as at the start. Only if that gives no result, and the primary has restarted, the promoted server takes over as in
 * case 6. A primary that does not answer is asked three times, as always.
 *
 * **Servers without numbered histories** get the same rules, with the evidence of `gtid-claims.ts`.
 *
 * **What no evidence decides.** Only an authority can settle these cases:
 *
 * - Neither of two servers has a follower, and no process has decided yet.
 * - Two promoted servers write histories with one number, and either both seem to be followed, or their order is not known.
 * - A standby may follow another standby. If that one is promoted by mistake, its follower goes with it, and speaks for
 *   the wrong server.
 * - During a network partition, a process goes on with the side that it sees.
 */

import { Claims } from '../../src/core/cluster/claims.js'
import { followsElsewhere, isPointedAt, isPromoted, soleAuthor } from '../../src/core/cluster/gtid-claims.js'
import type { Node } from '../../src/core/cluster/node.js'
import type { Look } from '../../src/core/cluster/reign.js'
import type { Observation } from '../../src/core/position/lineage.js'
import {
  type Claim,
  countsAsEvidence,
  FIRST_EPOCH,
  followedAfter,
  howToChoose,
  isFollowed,
  isLive,
  isPromotedAfter,
  isStillPrimary,
  type KnownBefore,
  lastPromotedOf,
  nameOf,
  newerElsewhere,
  newestOf,
  nextOperatorDecision,
  operatorRankOf,
  outranks,
  splitBrain,
  standbysOf,
  whyOutdated,
} from './claim.js'

const NO_SOURCE =
  'no replica tells which one it follows (that takes the privilege REPLICATION CLIENT, on MariaDB REPLICA MONITOR)'

/** A server counts as silent after this many polls in a row without an answer. */
export const SILENT_AFTER = 3

/** A server that was promoted while the primary went on. */
export interface Stray {
  readonly stray: Claim
  readonly primary: Node
}

export class Succession {
  readonly #claims = new Claims()
  /** The server that is in use as the primary, with what is known of it. It stays here while it cannot be reached. */
  held: Claim | undefined
  /** The choice of an authority, or of the operator. No other node may be the primary. */
  appointed: Node | undefined
  #isOperators = false
  /**
   * A server that becomes the primary as soon as its history has got the new number `epoch`. Its old number is not unique.
   * Until then, no server is the primary.
   */
  toRenumber: { readonly claim: Claim; readonly epoch: number } | undefined
  /** Whether this process has asked no server for a time, and the primary in use has not answered since. */
  #hasRested = false
  /** Whether two promoted servers have the same right. No answer of the primary in use decides that. */
  #isTied = false
  readonly #strays: Stray[] = []
  /** The number that this process gave to the last promotion of a server without numbered histories. */
  #lastEpoch = FIRST_EPOCH

  /**
   * Whether a promoted server may still become the primary. It waits for an answer of the primary in use (or for its
   * silence), or for a new number of its own history.
   */
  get isOpen(): boolean {
    if (this.toRenumber !== undefined) return true
    return this.appointed === undefined && !this.#isTied && this.#claims.all.some(claim => this.#isHeir(claim) && isLive(claim))
  }

  /** Whether more than one server takes writes, as far as is known. Then stored decisions on the primary count. */
  get hasRivals(): boolean {
    return this.#claims.all.length > 1
  }

  claimOf(node: Node): Claim | undefined {
    return this.#claims.of(node)
  }

  /** To be called after a time in which no server was asked. */
  resume(): void {
    this.#hasRested = true
  }

  /** Records the answer of a node that takes writes, in the history with the name `lineage` and the number `epoch`. */
  claim(node: Node, epoch: number, lineage: string, seen: Observation, before: KnownBefore): void {
    this.#claims.enter(node, epoch, lineage, seen, before)
  }

  /** As {@link claim}, for a server that does not number its histories. */
  claimUnnumbered(node: Node, seen: Look, before: KnownBefore): void {
    const isNew = isPromoted(seen, before, this.#claims.of(node), this.held)
    if (isNew) this.#claims.withdraw(node)
    this.#claims.enter(node, isNew ? ++this.#lastEpoch : FIRST_EPOCH, seen.executed.server, seen, before)
    // No server stores the operator's decision, so a standby cannot have replicated it.
    if (isNew) this.#claims.of(node)!.decided = this.held?.decided ?? 0
  }

  /** Records the answer of a node that takes no writes. */
  withdraw(node: Node): void {
    this.#claims.withdraw(node)
  }

  /** The node has left the cluster. */
  leave(node: Node): void {
    this.#claims.forget(node)
    if (this.held?.node === node) this.held = undefined
    if (this.appointed === node) this.appoint(undefined, false)
  }

  /**
   * Records that the primary in use still takes writes: it has answered a question for its position, sent at `sentAt`.
   * So every server that was promoted before `sentAt` is a stray (promoted by mistake), unless a standby follows it.
   * The answer of such a standby may come a moment later. So the decision against a stray waits until all standbys have
   * answered.
   */
  answered(sentAt: number, nodes: readonly Node[]): void {
    if (this.#hasRested) return
    const hasReason = (claim: Claim) => this.#isOperatorsChoice(claim) || isFollowed(claim, nodes)
    const isNew = (claim: Claim) => this.#isNewer(claim) && !this.#isSuccessor(claim) && claim.since <= sentAt
    for (const claim of this.#claims.all) if (isNew(claim) && !hasReason(claim)) this.#condemn(claim)
    const standbys = standbysOf(nodes)
    for (const claim of this.#claims.all) {
      if (!claim.isToOutbid || standbys.some(({ observedAt }) => observedAt < claim.since)) continue
      claim.isToOutbid = false
      if (!hasReason(claim)) this.#outbid(this.held!, [claim])
    }
  }

  /** The strays that were found since the last call. */
  takeStrays(): readonly Stray[] {
    return this.#strays.splice(0)
  }

  /**
   * Records which node an authority or the operator has chosen as the primary. The operator's choice becomes a stored
   * decision, which all other processes follow. `undefined`: takes the choice back.
   */
  appoint(node: Node | undefined, isOperators: boolean): void {
    this.appointed = node
    this.#isOperators = isOperators && node !== undefined
  }

  /**
   * Chooses the primary. Returns what is known of the chosen server, or a text that says why no server can be the
   * primary. `undefined`: nothing changes.
   */
  decide(nodes: readonly Node[]): Claim | string | undefined {
    const live = this.#claims.all.filter(isLive)
    const previous = this.held
    this.toRenumber = undefined
    this.#isTied = false
    const decided = this.appointed === undefined ? this.#weigh(live, nodes) : this.#obey(this.appointed, live)
    if (typeof decided !== 'object') return decided
    if (decided.node === previous?.node) decided.decided = Math.max(decided.decided, previous.decided)
    const rivals = previous === undefined ? live : [...live, previous]
    if (this.appointed === undefined ? decided.node !== previous?.node : this.#isOperators)
      this.#outbid(decided, rivals, this.#isOperators ? nodes : undefined)
    const after = this.held !== undefined && isPromotedAfter(decided, this.held) ? this.held.epoch : 0
    const epoch = this.#claims.newEpochFor(decided, after)
    if (epoch !== undefined) {
      this.toRenumber = { claim: decided, epoch }
      return undefined
    }
    this.held = decided
    this.#hasRested = false
    // It was chosen although others take writes. They do not take over when it falls silent.
    if (previous === undefined) this.#follow(decided)
    if (this.#isOperators) {
      // The operator's choice of the primary has become a numbered decision. From now on the evidence counts again.
      this.#follow(decided)
      this.appoint(undefined, false)
    }
    // Its last answer is evidence like every later one: it may fall silent before the next.
    if (decided.node !== previous?.node) this.answered(decided.seen.sentAt, nodes)
    return decided
  }

  /**
   * Follows the choice of an authority or the operator. Until the chosen server takes writes, no other server gets any:
   * the chosen server would lack them.
   */
  #obey(appointed: Node, live: readonly Claim[]): Claim | string | undefined {
    const chosen = live.find(({ node }) => node === appointed)
    if (chosen !== undefined || this.held?.node === appointed) return chosen
    const state = appointed.reachable ? 'does not take writes' : 'cannot be reached'
    return `${appointed.id} was chosen as the primary, and ${state}: until it takes writes, nothing is written anywhere. Promote or start it, or choose another one.`
  }

  /**
   * A standby of a newer history also counts against a server that a decision has just chosen. Otherwise the next answer would
   * undo the choice: writes in between would be lost, and processes could outbid each other for a long time.
   */
  #weigh(live: readonly Claim[], nodes: readonly Node[]): Claim | string | undefined {
    const judged = this.#judge(live, nodes)
    if (typeof judged !== 'object') return judged
    const followed = this.#noteTie(followedAfter(judged, live, nodes))
    if (typeof followed === 'object') this.#outbid(followed, [judged])
    return followed ?? judged
  }

  #judge(live: readonly Claim[], nodes: readonly Node[]): Claim | string | undefined {
    // The primary follows another server now: it has been replaced, or will be a standby of the next primary.
    if (this.held?.node.reachable && this.held.node.role !== 'primary') this.held = undefined
    const held = this.held
    if (held === undefined) return this.#first(live, nodes)
    const own = live.find(({ node, epoch }) => node === held.node && epoch >= held.epoch)
    if (own !== undefined && this.#hasRested) {
      const first = this.#afterRest(own, live, nodes)
      if (first !== undefined) return first
    }
    // An older history at the primary's address is another server's.
    const others = live.filter(claim => claim !== own)
    // While the primary answers, it is asked first. An operator's choice does not wait for that.
    const isOpen = (claim: Claim) => own !== undefined && this.#isHeir(claim) && !this.#isOperatorsChoice(claim)
    const later = others.filter(claim => outranks(claim, held, nodes) && !isOpen(claim))
    if (later.length > 0) return this.#follow(newestOf(later, ({ decided }) => decided)!)
    const followed = followedAfter(held, live, nodes)
    if (followed !== undefined) return this.#noteTie(followed)
    const pointedAt = others.find(claim => claim.decided >= held.decided && isPointedAt(claim, held, nodes))
    if (pointedAt !== undefined) return this.#follow(pointedAt)
    const isSilent = own === undefined && held.node.unanswered >= SILENT_AFTER
    const heirs = live.filter(claim => this.#isHeir(claim) && (isSilent || this.#isSuccessor(claim)))
    if (own !== undefined && heirs.length > 0) {
      const isPrimary = isStillPrimary(own, heirs, nodes)
      if (isPrimary === undefined)
        return `${own.node.id} has restarted, and another server was promoted. The servers are being asked which of the two is the primary`
      if (isPrimary) {
        for (const claim of heirs) this.#condemn(claim)
        return own
      }
    }
    return this.#noteTie(lastPromotedOf(heirs)) ?? (own && (whyOutdated(own, nodes) ?? own))
  }

  #noteTie(chosen: Claim | string | undefined): Claim | string | undefined {
    this.#isTied = typeof chosen === 'string'
    return chosen
  }

  /**
   * Decides between the primary in use, which answers again, and servers that were promoted while this process asked no
   * server. `undefined`: no server was promoted meanwhile, or the promoted one takes over because the primary has
   * restarted.
   */
  #afterRest(own: Claim, live: readonly Claim[], nodes: readonly Node[]): Claim | string | undefined {
    const promoted = live.filter(claim => this.#isHeir(claim))
    if (promoted.length === 0) return undefined
    const first = this.#first(live, nodes)
    if (first === own) for (const claim of promoted) this.#condemn(claim)
    if (typeof first !== 'string') return first
    if (promoted.some(claim => this.#isSuccessor(claim))) return undefined
    this.held = undefined
    return first
  }

  #condemn(claim: Claim): void {
    claim.isStray = claim.isToOutbid = true
    this.#strays.push({ stray: claim, primary: this.held!.node })
  }

  #isOperatorsChoice({ decided }: Claim): boolean {
    return operatorRankOf(decided) > operatorRankOf(this.held?.decided ?? 0)
  }

  /**
   * Returns `chosen`, which is the primary by a stored decision or a standby's evidence. Marks the servers that were
   * promoted after it as strays (promoted by mistake), unless a newer decision speaks for them.
   */
  #follow(chosen: Claim): Claim {
    for (const claim of this.#claims.all) {
      if (claim.epoch > chosen.epoch && claim.decided <= chosen.decided) claim.isStray = true
    }
    return chosen
  }

  /** Chooses the primary while none is in use. */
  #first(live: readonly Claim[], nodes: readonly Node[]): Claim | string | undefined {
    if (live.length === 0) return undefined
    // A writer that has fallen silent since may still be the right one.
    const writers = this.#claims.all
    const names = writers.map(nameOf).join(' and ')
    const knows = newestOf(nodes.filter(countsAsEvidence), ({ decided }) => decided)!
    const decided = writers.filter(claim => claim.decided >= knows.decided)
    if (decided.length === 0) return newerElsewhere(names, knows)
    const followed = decided.length === 1 ? decided : decided.filter(claim => isFollowed(claim, nodes))
    const [one, ...others] = followed.length > 0 ? followed : [soleAuthor(decided)]
    if (one === undefined || others.length > 0) {
      const isUntold = knows.executed && !nodes.some(({ role, executed }) => role === 'replica' && executed?.source !== undefined)
      const nobody = isUntold ? NO_SOURCE : 'no standby follows either'
      return splitBrain(names, one === undefined ? nobody : 'standbys follow each', knows)
    }
    if (!isLive(one)) return `${one.node.id} is the primary, and cannot be reached. Start it, or ${howToChoose(one.node)}`
    const elsewhere = followsElsewhere(one, nodes)
    return elsewhere === undefined ? (whyOutdated(one, nodes) ?? one) : newerElsewhere(names, elsewhere)
  }

  /**
   * Gives the decision that this server is the primary a greater number than its rivals have, so that other processes
   * choose this server, too. `known` is given when the operator has decided. Then the number must also exceed every
   * decision that these nodes know of: a standby may know of a decision for a primary that is gone.
   */
  #outbid(claim: Claim, rivals: readonly Claim[], known?: readonly Node[]): void {
    // Such a server stores no decisions, so no other process would learn of this one.
    if (claim.seen.executed !== undefined && known === undefined) return
    const others = [...rivals.filter(({ node }) => node !== claim.node), ...(known ?? []).filter(node => node !== claim.node)]
    const most = Math.max(-1, ...others.map(({ decided }) => decided))
    const isNewChoice = known !== undefined && most >= 0 && operatorRankOf(claim.decided) <= operatorRankOf(most)
    if (isNewChoice) claim.decided = nextOperatorDecision(most)
    else if (claim.decided <= most) claim.decided = most + 1
  }

  /**
   * Whether this promoted server replaces a primary that answers. It does if the primary has restarted since this
   * server was a standby, and no later decision speaks for the primary.
   */
  #isSuccessor({ standbyUntil, since, decided }: Claim): boolean {
    const held = this.held
    return held !== undefined && held.restartedAt > (standbyUntil ?? since) && decided >= held.decided
  }

  /** Whether this server takes over if the primary in use does not answer. */
  #isHeir(claim: Claim): boolean {
    // The server was never seen as a standby, and lacks the stored decision that chose the primary. So it had left the
    // primary's history before that decision.
    const hasLeft = claim.standbyUntil === undefined && claim.decided < (this.held?.decided ?? 0)
    return this.#isNewer(claim) && !hasLeft
  }

  /** Whether this server was promoted after the primary in use, and is not known to be a stray (promoted by mistake). */
  #isNewer(claim: Claim): boolean {
    const held = this.held
    if (held === undefined || claim.node === held.node || claim.isStray) return false
    if (claim.epoch > held.epoch) return true
    // Two promotions may give their histories the same number. The later history then gets a new number. The first
    // history began without a promotion.
    if (claim.epoch === FIRST_EPOCH || Math.floor(claim.epoch) !== Math.floor(held.epoch)) return false
    return !this.#claims.isFirst(claim) || isPromotedAfter(claim, held)
  }
}
