/**
 * Takes standbys out of use that may follow a *rival*: another server whose timeline has the same ID as the primary's.
 *
 * **The danger.** A rival's timeline is renumbered (2 becomes 2.001) only when that server becomes the primary
 * (`claims.ts`). Until then its standbys seem to be on the primary's timeline. Their LSNs would open fences, although they
 * lack the writes.
 *
 * **The rule.** A rival was promoted without having followed the primary. So it lacks the stored decision that chose the
 * primary, and so do its standbys. Once a rival was seen, a standby serves only with a newer decision than the rival's.
 * That holds as long as the timeline has this ID: the rival's standbys may outlive the rival.
 *
 * **Without such a decision**, the standbys cannot be told apart. A standby that was on the timeline before the rival was
 * seen goes on serving: it could change sides only by a rebuild. Other standbys serve once the rival takes no writes.
 */

import type { Node, NodeProblem } from '../node/node.ts'
import { type Claim, FIRST_TIMELINE_ID } from './claim.ts'

export class RivalTimelines {
  /** The server that was chosen last, even if it is no longer the primary. The cluster's positions name its timeline. */
  #own: Claim | undefined
  /** The rival that has stored the newest decision. */
  #rival: Claim | undefined
  /** The incarnations of the standbys that were on the timeline when the first rival was seen. */
  #earlier: readonly (string | undefined)[] = []
  #isWriting = false

  /** Whether a rival takes writes, as far as is known. */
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
    // No promotion begins the first timeline. Servers with GTIDs are compared by `replica-gtids.ts`.
    if (own === undefined || own.timelineId === FIRST_TIMELINE_ID || own.seen.executed !== undefined) return

    for (const claim of nodes.map(claimOf)) {
      if (claim === own || claim?.timeline !== own.timeline) continue
      this.#isWriting = true
      if (this.#rival === undefined)
        this.#earlier = nodes.filter(node => isStandbyOnTimeline(own, node)).map(node => node.incarnation)
      if (this.#rival === undefined || claim.stored > this.#rival.stored) this.#rival = claim
    }
  }

  /** Why the standby must not be used. `undefined`: nothing suggests that it follows a rival. */
  problemOf(node: Node): NodeProblem | undefined {
    const own = this.#own
    const rival = this.#rival
    if (own === undefined || rival === undefined || !isStandbyOnTimeline(own, node) || node.position.decided > rival.stored)
      return undefined
    if (own.stored <= rival.stored && (!this.#isWriting || this.#earlier.includes(node.incarnation))) return undefined
    return {
      reason: `may follow ${rival.node.id}, whose timeline has the same number (${own.timelineId}) as the primary's. If this persists, rebuild it as a standby of the primary.`,
    }
  }
}

function isStandbyOnTimeline({ timeline }: Claim, node: Node): boolean {
  return node.role === 'replica' && node.position.timeline === timeline
}
