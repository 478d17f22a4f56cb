/**
 * Decides which database system is the cluster's if no server is configured as the primary, as with the proxy's list of URLs.
 * `system-check.ts` has the danger: a logical replica takes writes too, and may be listed first or answer first.
 *
 * **The rule.** Two facts speak for a system: a listed standby belongs to it, and it subscribes to no other server. A system wins
 * if it is at least as good as every other in both, and better in one. Otherwise none is used. A subscriber without a standby also
 * waits for the servers that have not answered yet, because one of them may be its publisher.
 *
 * A system that is in use gives way only to a winner with both a primary and a standby. So no replica ends the writes by coming
 * back empty.
 *
 * **Known limit.** While the primary is down, an unrelated server is used if no other system has answered, and so is a subscriber
 * that has a listed standby of its own.
 */

import type { Node } from '../node/node.ts'
import type { Observation } from '../position/timeline.ts'

export interface SystemEvidence {
  /** The last answer of each node that has given one. */
  readonly answers: ReadonlyMap<Node, Observation>
  /** The nodes that have never answered. */
  readonly unheard: readonly Node[]
  /** The choice of an authority or of the operator. */
  readonly appointed: Node | undefined
  /** The system whose primary this process has used. */
  readonly inUse: string | undefined
}

/** The cluster's system, or why that is not known. */
export type LikelySystem =
  { readonly system: string; readonly dispute?: undefined } | { readonly system?: undefined; readonly dispute: string }

interface Candidate {
  readonly system: string
  /** The first node that has answered for the system. */
  readonly id: string
  readonly hasWriter: boolean
  readonly hasStandby: boolean
  readonly isSubscriber: boolean
  readonly hasDecision: boolean
}

/** `undefined`: no server has named a system. */
export function likelySystem({ answers, unheard, appointed, inUse }: SystemEvidence): LikelySystem | undefined {
  const chosen = appointed && answers.get(appointed)
  if (chosen?.role === 'primary') return { system: chosen.system }
  // Such a primary does not tell its system, so nothing can be compared with it.
  const refusing = [...answers.values()].find(({ role, refusal }) => role === 'primary' && refusal !== undefined)
  if (refusing !== undefined) return { system: inUse ?? refusing.system }

  const awaited = unheard.find(node => !node.balanced)
  const candidates = candidatesOf(answers, awaited !== undefined)
  const winner = candidates.find(one => candidates.every(other => other === one || isBetter(one, other)))
  if (inUse !== undefined) {
    // If no server names it any more, the addresses have moved to a new system, which `system-check.ts` follows more warily.
    const givesWay = winner?.hasWriter && winner.hasStandby && candidates.some(({ system }) => system === inUse)
    return { system: givesWay ? winner.system : inUse }
  }
  if (candidates.length === 0) return undefined

  if (winner === undefined) {
    const names = candidates.map(({ id }) => id).join(' and ')
    return { dispute: `${names} belong to different systems, and either may be the primary's. Remove the URL of the wrong one` }
  }
  if (awaited !== undefined && winner.isSubscriber && !winner.hasStandby && !winner.hasDecision) {
    const doubt = `${winner.id} accepts writes, but may be a logical replica of ${awaited.id}, which has not responded yet`
    return {
      dispute: `${doubt}. Start that server. If ${winner.id} is the primary, run: npx --no tidemark use-primary NAME URL…`,
    }
  }
  return { system: winner.system }
}

/** A system without a writable server counts only if its primary may still answer, or if no system has one. */
function candidatesOf(answers: SystemEvidence['answers'], isPrimaryAwaited: boolean): readonly Candidate[] {
  const telling = [...answers].filter(([, { refusal }]) => refusal === undefined)
  const bySystem = Map.groupBy(telling, ([, { system }]) => system)
  const all = Array.from(bySystem, ([system, members]) => ({
    system,
    id: members[0]![0].id,
    hasWriter: members.some(([, { role }]) => role === 'primary'),
    hasStandby: members.some(([, { role }]) => role === 'replica'),
    isSubscriber: members.some(([, { isSubscriber }]) => isSubscriber === true),
    hasDecision: members.some(([, { decided = 0 }]) => decided > 0),
  }))

  const writable = all.filter(({ hasWriter }) => hasWriter)
  return isPrimaryAwaited || writable.length === 0 ? all : writable
}

function isBetter(one: Candidate, other: Candidate): boolean {
  const byStandby = Number(one.hasStandby) - Number(other.hasStandby)
  const bySubscription = Number(other.isSubscriber) - Number(one.isSubscriber)
  return byStandby >= 0 && bySubscription >= 0 && byStandby + bySubscription > 0
}
