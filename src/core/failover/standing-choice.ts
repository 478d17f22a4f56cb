/**
 * Tells when an answer cannot change the choice of the primary, so that `choose-primary.ts` need not run. Nearly every poll of
 * a healthy cluster is such an answer. This file never chooses: in any doubt, the rules run.
 *
 * **The danger.** Even an answer that repeats the previous one is evidence, because the rules compare the times of answers.
 * For example, the primary's next answer makes a promoted server a stray.
 *
 * **Why it is sound.** No rule reads the clock, and only two kinds of comparisons read the times of answers:
 *
 * 1. Those between servers that take writes, or at the start. With a single claim that is in use already, there is no
 *    candidate, and `authority` or `incumbent` applies. Only these comparisons read GTID sets and sources. None reads an LSN.
 * 2. That between the primary and a standby with a newer decision (`provesOutdated`). It needs two different decisions.
 *
 * {@link standingClaim} excludes both, by the present state. What remains is each node's role, health, timeline, record and
 * decision. An answer that changes one of them is no {@link isRepetition}, and a missed poll, an appointment and the end of a
 * rest always run the rules. So they have run on the present facts, and would give the same result again. A standby
 * that was removed or has gone out of use since then only takes a possible witness away, and there was none.
 */
import type { Node } from '../node/node.ts'
import { lineageOf, type Observation } from '../position/timeline.ts'
import type { Claim } from './claim.ts'
import type { Succession } from './succession.ts'

/** The primary's claim, if nothing competes with it and all nodes are in use, so that none is silent, foreign or a duplicate. */
export function standingClaim({ choice, claims, nodes }: Succession): Claim | undefined {
  if (choice.action !== 'use' || (choice.rule !== 'incumbent' && choice.rule !== 'authority')) return undefined

  const { claim } = choice
  if (!claims.isSole(claim)) return undefined

  for (const node of nodes) if (!node.usable || node.position.decided !== claim.decided) return undefined
  return claim
}

/** Whether the answer tells nothing new about the node except its position. Call it before the answer is recorded. */
export function isRepetition(node: Node, seen: Observation): boolean {
  const { role, incarnation, refusal, decided = node.position.decided, record = 0, system, epoch, executed } = seen
  if (role !== node.role || incarnation !== node.incarnation || refusal !== undefined) return false
  if (decided !== node.position.decided || record > (node.position.record ?? 0)) return false

  if (executed !== undefined) return executed.server === node.position.executed?.server
  return epoch !== undefined && lineageOf(system, epoch) === node.position.timeline
}
