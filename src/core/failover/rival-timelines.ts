/**
 * Takes standbys out of use that may follow a *namesake*: another server whose history has the same number as the primary's.
 *
 * **The danger.** A namesake's history gets a new number only when that server becomes the primary (`claims.ts`). Until then
 * its standbys report the primary's history. Their offsets would open fences, although they lack the writes.
 *
 * **The rule.** A namesake was promoted without having followed the primary. So it lacks the stored decision that chose the
 * primary, and so do its standbys. Once a namesake was seen, a standby serves only with a newer decision than the namesake's.
 * That holds as long as the history has this number: the namesake's standbys may outlive it.
 *
 * **Without such a decision**, nothing tells the standbys apart. Those go on serving that were in the history before the
 * namesake was seen: a standby changes sides only by a rebuild. Others serve when the namesake takes no writes any more.
 */

import type { Node, NodeProblem } from '../node/node.js'
import { type Claim, FIRST_EPOCH } from './claim.js'

export class RivalTimelines {
  /** The server whose history the cluster's positions name. It stays here when it is the primary no more. */
  #own: Claim | undefined
  /** The namesake that has stored the newest decision. */
  #rival: Claim | undefined
  /** The incarnations of the standbys that were in the history when the first namesake was seen. */
  #earlier: readonly (string | undefined)[] = []
  #isWriting = false

  /** Whether a namesake takes writes, as far as is known. */
  get isWriting(): boolean {
    return this.#isWriting
  }

  /** Takes in the servers that take writes. `chosen`: the one that was just chosen as the primary, if any. */
  enter(chosen: Claim | undefined, nodes: readonly Node[], claimOf: (node: Node) => Claim | undefined): void {
    if (chosen !== undefined && chosen !== this.#own) {
      this.#own = chosen
      this.#rival = undefined
    }
    const own = this.#own
    this.#isWriting = false
    // No promotion begins the first history. Servers with numbered commits are compared by `replica-gtids.ts`.
    if (own === undefined || own.epoch === FIRST_EPOCH || own.seen.executed !== undefined) return
    for (const claim of nodes.map(claimOf)) {
      if (claim === own || claim?.lineage !== own.lineage) continue
      this.#isWriting = true
      if (this.#rival === undefined)
        this.#earlier = nodes.filter(node => isStandbyOnTimeline(own, node)).map(node => node.incarnation)
      if (this.#rival === undefined || claim.stored > this.#rival.stored) this.#rival = claim
    }
  }

  /** Why the standby must not be used. `undefined`: nothing suggests that it follows a namesake. */
  problemOf(node: Node): NodeProblem | undefined {
    const own = this.#own
    const rival = this.#rival
    if (own === undefined || rival === undefined || !isStandbyOnTimeline(own, node) || node.decided > rival.stored)
      return undefined
    if (own.stored <= rival.stored && (!this.#isWriting || this.#earlier.includes(node.incarnation))) return undefined
    return {
      reason: `may follow ${rival.node.id}, whose timeline has the same number (${own.epoch}) as the primary's. If this lasts, rebuild it as a standby of the primary.`,
    }
  }
}

function isStandbyOnTimeline({ lineage }: Claim, node: Node): boolean {
  return node.role === 'replica' && node.lineage === lineage
}
