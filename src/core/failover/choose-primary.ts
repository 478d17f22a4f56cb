/**
 * Chooses one primary, also in a split brain (rule 8 in ARCHITECTURE.md). The choice is a pure function with named rules,
 * so Tidemark can tell an operator why.
 *
 * **The problem.** A standby that is promoted by mistake, a *stray*, looks like one that is promoted for a good reason: it
 * takes writes, on a later timeline. If Tidemark followed the latest timeline, it would send all writes to a server that
 * the operator will throw away.
 *
 * **Example.** A is the primary in use, on timeline 1. Standby B is promoted, and begins timeline 2.
 *
 * - If A misses three polls in a row, B takes over (rule `failover`).
 * - If A goes on answering, A stays (rule `incumbent`). B is a stray, and does not take over even if A fails later.
 * - If the operator then points a standby at B, B takes over after all (rule `followed`).
 *
 * Each time, this process stores a numbered *decision* on the chosen server. So other processes come to agree (rule
 * `decision`).
 *
 * **Harder cases.**
 *
 * - A restarts, and B is promoted by accident in the same second. A stays if another standby still follows it. Writes may
 *   fail until the servers have confirmed that.
 * - A process starts while both take writes. It uses the stored decision, or else the server that standbys follow. Failing
 *   both, it writes to neither. B's own cascading standbys do not count (`followers.ts`).
 * - A process starts while only B is reachable. It rejects writes for as long as a standby still streams from A.
 * - A process starts while only A is reachable, or after others chose A. It rejects writes for as long as a standby knows
 *   of a newer primary, because they would be lost.
 * - An idle process wakes, and chooses as if it had just started. A restart of A meanwhile proves nothing, because it may
 *   have been long before the promotion.
 * - A second failover promotes a server that never followed B. B's writes are lost, and their sessions report that.
 *
 * **Order of reading.**
 *
 * 1. This file, from {@link choosePrimary} down. Its input is `evidence.ts`, and its result `choice.ts`.
 * 2. `claim.ts` and `claims.ts`: the servers that take writes. `gtid-claims.ts` lets the same rules work without timelines.
 *    `followers.ts`: what their standbys prove.
 * 3. `succession.ts` keeps the evidence, and applies the choice. `why-refused.ts` explains it to the operator.
 *    `standing-choice.ts` skips the rules for an answer that cannot matter. Check its argument when a rule gets a new input.
 * 4. Four checks keep a node out of use: `system-check.ts`, `duplicate-nodes.ts`, `diverged-standby.ts` and
 *    `rival-timelines.ts`.
 *
 * Outside this folder, `topology/decisions.ts` has the decision stored. `execution/in-flight.ts` cuts the work on a deposed
 * primary, and `execution/lost-write-detector.ts` finds the lost writes.
 *
 * **Only an authority can settle these cases.** Tidemark follows an authority, and never judges it
 * (`cluster/authority.ts`).
 *
 * - Neither of two servers has a standby, and no process has decided yet.
 * - Two timelines have one number, and either both seem to be followed, or their order is not known.
 * - A standby with standbys of its own is promoted by mistake, and nothing shows that they were not pointed at it.
 * - During a network partition, a process goes on with the side that it sees.
 */

import type { Node } from '../node/node.ts'
import type { Choice, NoPrimaryReason, Rule } from './choice.ts'
import {
  type Claim,
  countsAsEvidence,
  followedAfter,
  isFollowed,
  isLive,
  isPromotedAfter,
  isStillPrimary,
  lastPromotedOf,
  newestOf,
  outranks,
  witnessAgainst,
} from './claim.ts'
import { type Evidence, isCandidate, isOperatorsChoice, isPromotedInDowntime, passedOverBy } from './evidence.ts'
import { mayHaveOnlyCascade, stillFollowed, withoutCascades } from './followers.ts'
import { isPointedAt, soleOfCluster, standbyOfUnreachableSource } from './gtid-claims.ts'

/**
 * The primary is *silent* after this many polls in a row without an answer. One is not enough: a primary may stall for a
 * second while somebody promotes a standby by mistake. Processes poll at different moments, so some would keep the primary
 * and others would leave it.
 */
export const SILENT_AFTER = 3

/** The evidence of a process that has a primary in use. */
interface Running extends Evidence {
  readonly inUse: Claim
  /** The servers that answer and take writes. */
  readonly live: readonly Claim[]
  /** The primary in use, if it answers. An older timeline at its address is another server's. */
  readonly own: Claim | undefined
  /** The failover candidates that answer. */
  readonly candidates: readonly Claim[]
}

/** Says which server is the primary, and by which rule. The first rule that applies decides. Changes nothing. */
export function choosePrimary(evidence: Evidence): Choice {
  return withUniqueTimeline(authority(evidence) ?? unlessLaterIsFollowed(infer(evidence), evidence), evidence)
}

function infer(evidence: Evidence): Choice {
  const { inUse, claims } = evidence
  if (inUse === undefined) return start(evidence)
  const live = claims.all.filter(isLive)
  const own = live.find(({ node, timelineId }) => node === inUse.node && timelineId >= inUse.timelineId)
  const now: Running = { ...evidence, inUse, live, own, candidates: live.filter(claim => isCandidate(claim, evidence)) }
  return startAfterRest(now) ?? decision(now) ?? followed(now) ?? restart(now) ?? failover(now) ?? incumbent(now)
}

/** An authority or the operator decides. Only the appointed server may get writes: it would lack those sent elsewhere. */
function authority({ appointed, inUse, claims }: Evidence): Choice | undefined {
  if (appointed === undefined) return undefined
  const { by } = appointed
  const { twinOf, incarnation } = appointed.node
  // The choice is of a server, which may be in use through the declared primary's address.
  const node = twinOf?.declaredPrimary && twinOf.incarnation === incarnation ? twinOf : appointed.node
  const chosen = claims.all.find(claim => claim.node === node && isLive(claim))
  if (chosen !== undefined) return use(by, chosen)
  return inUse?.node === node ? { action: 'keep', rule: by } : refuse(by, { kind: 'not-ready', node })
}

/**
 * Without a primary in use, the writer with the newest decision is the primary. Among equals, it is the one that standbys
 * follow. If a standby knows of a newer primary than that, writes would be lost, and no server is used.
 */
function start(evidence: Evidence): Choice {
  // A writer that has fallen silent since may still be the right one.
  const writers = evidence.claims.all
  const { nodes } = evidence
  if (!writers.some(isLive)) return { action: 'keep', rule: 'start' }

  const witness = newestOf(nodes.filter(countsAsEvidence), ({ position }) => position.decided)!
  const decided = writers.filter(claim => claim.decided >= witness.position.decided)
  if (decided.length === 0) return refuse('start', { kind: 'outdated', writers, witness })

  const oldest = newestOf(decided, ({ timelineId }) => -timelineId)!
  const witnesses = withoutCascades(oldest, decided, nodes)
  const best = decided.length === 1 ? decided : decided.filter(claim => isFollowed(claim, witnesses))
  if (best.length > 1) return refuse('start', { kind: 'split-brain', writers, followed: 'each' })

  const one = best[0] ?? soleOfCluster(decided, nodes)
  if (one === undefined) return refuse('start', { kind: 'split-brain', writers, followed: whyUnfollowed(decided, nodes) })
  if (decided.some(rival => rival !== one && mayHaveOnlyCascade(one, rival)))
    return refuse('start', { kind: 'split-brain', writers, followed: 'cascade' })

  if (!isLive(one)) return refuse('start', { kind: 'unreachable', node: one.node })
  const elsewhere = standbyOfUnreachableSource(one, nodes)
  if (elsewhere !== undefined) return refuse('start', { kind: 'outdated', writers, witness: elsewhere })
  return refuseIfStillFollowed('start', one, nodes) ?? useUnlessOutdated('start', one, evidence)
}

function whyUnfollowed(writers: readonly Claim[], nodes: readonly Node[]): 'none' | 'cascade' | 'unreported' {
  if (writers.some(claim => isFollowed(claim, nodes))) return 'cascade'
  const isReported = nodes.some(({ role, position }) => role === 'replica' && position.executed?.source !== undefined)
  return writers[0]!.seen.executed === undefined || isReported ? 'none' : 'unreported'
}

/**
 * A process has *rested* if it was idle or frozen, and polled no server. It does not know whether the primary was silent
 * meanwhile. So the primary's answer is no evidence against a promoted server, and the process chooses as at the start.
 */
function startAfterRest(now: Running): Choice | undefined {
  const { hasRested, own, candidates } = now
  if (!hasRested || own === undefined || candidates.length === 0) return undefined
  const choice = start(now)
  return choice.action === 'use' && choice.claim === own ? { ...choice, strays: candidates } : choice
}

/** Another server has a newer stored decision: another process has chosen it. So all processes agree in the end. */
function decision(now: Running): Choice | undefined {
  const { inUse, own, live, candidates, nodes } = now
  // A primary that answers is polled first, since the candidate may be a stray. An operator's choice does not wait for that.
  const mustWait = (claim: Claim) => own !== undefined && candidates.includes(claim) && !isOperatorsChoice(claim, now)
  // A stray has inherited the primary's decision, and its cascading standbys must not break that tie.
  const witnesses = withoutCascades(inUse, live, nodes)
  const later = live.filter(claim => claim !== own && outranks(claim, inUse, witnesses) && !mustWait(claim))
  const newest = newestOf(later, ({ decided }) => decided)
  return newest && { ...use('decision', newest), passedOver: passedOverBy(newest, now) }
}

/** Somebody has pointed a standby at another server, so that server is meant to go on, even if it was a stray. */
function followed(now: Running): Choice | undefined {
  const { inUse, own, live, nodes } = now
  const later = followedAfter(inUse, live, withoutCascades(inUse, live, nodes))
  if (later.length > 0) return useSole('followed', later, 'either')
  const source = live.find(claim => claim !== own && claim.decided >= inUse.decided && isPointedAt(claim, inUse, nodes))
  return source && { ...use('followed', source), passedOver: passedOverBy(source, now) }
}

/**
 * The primary has restarted, and a server was promoted at about that time. That may be a failover between two polls, or a
 * mistake. The primary stays if a standby still follows it. No server is used until the standbys have answered.
 */
function restart(now: Running): Choice | undefined {
  const { own, candidates, nodes } = now
  const promoted = candidates.filter(claim => isPromotedInDowntime(claim, now))
  if (own === undefined || promoted.length === 0) return undefined
  const stays = isStillPrimary(own, promoted, withoutCascades(own, promoted, nodes))
  if (stays === undefined) return refuse('restart', { kind: 'polling', node: own.node })
  return stays ? { ...use('restart', own), strays: promoted } : undefined
}

/**
 * The primary is silent, or was down. The server that was promoted last takes over, but never a stray. A process that has rested
 * cannot tell a stray, because it has not seen whether the primary went on after the promotion. So it consults the standbys.
 */
function failover(now: Running): Choice | undefined {
  const isSilent = now.own === undefined && now.inUse.node.health.unanswered >= SILENT_AFTER
  const last = lastPromotedOf(now.candidates.filter(claim => isSilent || isPromotedInDowntime(claim, now)))
  if (last.length === 0) return undefined
  return (now.hasRested && refuseIfStillFollowed('failover', last[0]!, now.nodes)) || useSole('failover', last, 'none')
}

/** The primary in use stays. If it answers after another server's promotion, that server is a stray (`Succession.answered`). */
function incumbent(now: Running): Choice {
  return now.own === undefined ? { action: 'keep', rule: 'incumbent' } : useUnlessOutdated('incumbent', now.own, now)
}

/**
 * The rule `followed` binds a new primary as it binds the one in use. Otherwise the next poll would undo the choice: writes
 * in between would be lost, and processes could outbid each other for a long time.
 */
function unlessLaterIsFollowed(choice: Choice, { claims, nodes }: Evidence): Choice {
  if (choice.action !== 'use') return choice
  const { claim, strays = [], passedOver = [] } = choice
  const live = claims.all.filter(isLive)
  const later = followedAfter(claim, live, withoutCascades(claim, live, nodes), [...strays, ...passedOver])
  if (later.length === 0) return choice
  const instead = { ...useSole('followed', later, 'either'), strays, passedOver }
  return instead.action === 'use' ? { ...instead, overruled: claim } : instead
}

/** LSNs of two timelines with one number cannot be told apart. So the later timeline gets a new number first. */
function withUniqueTimeline(choice: Choice, { inUse, claims }: Evidence): Choice {
  if (choice.action !== 'use') return choice
  const timelineId = claims.newTimelineIdFor(
    choice.claim,
    inUse !== undefined && isPromotedAfter(choice.claim, inUse) ? inUse.timelineId : 0,
  )
  return timelineId === undefined ? choice : { ...choice, action: 'renumber', timelineId }
}

function refuseIfStillFollowed(rule: Rule, promoted: Claim, nodes: readonly Node[]): Choice | undefined {
  const found = stillFollowed(promoted, nodes)
  return found && refuse(rule, { kind: 'still-followed', promoted, ...found })
}

function useUnlessOutdated(rule: Rule, claim: Claim, evidence: Evidence): Choice {
  const witness = witnessAgainst(claim, withoutCascades(claim, evidence.claims.all, evidence.nodes))
  if (witness === undefined) return use(rule, claim)
  return refuse(rule, { kind: 'outdated', writers: [claim], witness, newer: primaryKnownTo(witness, claim, evidence) })
}

/** The newer primary that `witness` knows of, if that server answers. */
function primaryKnownTo(node: Node, outdated: Claim, { claims }: Evidence): Claim | undefined {
  const { timeline, record = 0 } = node.position
  const others = claims.all.filter(claim => claim !== outdated && isLive(claim))
  const isRecorded = ({ timelineId }: Claim) => timelineId > outdated.timelineId && Math.floor(timelineId) === Math.floor(record)
  return others.find(isRecorded) ?? others.find(claim => claim.timeline === timeline && claim.decided > outdated.decided)
}

function useSole(rule: Rule, writers: readonly Claim[], followed: 'none' | 'either'): Choice {
  return writers.length === 1 ? use(rule, writers[0]!) : refuse(rule, { kind: 'split-brain', writers, followed })
}

function use(rule: Rule, claim: Claim): Choice {
  return { action: 'use', rule, claim, decided: claim.decided }
}

function refuse(rule: Rule, refusal: NoPrimaryReason): Choice {
  return { action: 'refuse', rule, refusal }
}
