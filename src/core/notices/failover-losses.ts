/**
 * Tells the operator which commits a failover or a restore may have lost, without any token (rule 4 in ARCHITECTURE.md).
 *
 * The polls have recorded how far the old primary had come at which time (`cluster/primary-samples.ts`). When the present
 * primary's position no longer includes some of those samples, they are compared with the fork point. They are forgotten at
 * that moment, so each loss is reported once.
 *
 * **What a poll cannot show.** Commits after the last poll are in no sample, and WAL that was not flushed usually has no commit.
 * Neither proves a loss, and either is part of most clean switchovers. So they reach the log only if this process has itself
 * committed in that time.
 */

import type { Cluster } from '../cluster/cluster.ts'
import type { EndedSamples, Sample } from '../cluster/primary-samples.ts'
import { publish } from '../events/events.ts'
import { describeLoss, type FailoverLoss } from '../events/failover-loss.ts'
import type { LostWriteDetector } from '../execution/lost-write-detector.ts'
import type { Verdict } from '../position/failover-verdict.ts'
import type { PositionEntry } from '../position/position.ts'
import { isLater } from '../position/timeline.ts'

const ADVICE = 'Keep the disk of the old primary: it may still have them.'

export class FailoverLosses {
  readonly #cluster: Cluster
  readonly #detector: LostWriteDetector
  readonly #warn: (message: string) => void

  constructor(cluster: Cluster, detector: LostWriteDetector, warn: (message: string) => void) {
    this.#cluster = cluster
    this.#detector = detector
    this.#warn = warn
  }

  /** Reports once the fork point has been read. Queries no server itself, and never rejects. */
  async compare({ samples, present }: EndedSamples): Promise<void> {
    const last = samples.at(-1)!
    // A server loses nothing while it runs, and a new system has its own line in the log.
    if (last.incarnation === present.incarnation || last.system !== present.system) return

    // The detector hears of the new primary after the samples do.
    await undefined
    await this.#detector.pendingHistory

    const verdicts = last.durable.entries.map(entry => this.#verdictOn(entry, present))
    const verdict = (['possibly-lost', 'unknown'] as const).find(each => verdicts.includes(each)) ?? 'unseen'
    if (verdict === 'unseen' && last.server === present.server) return

    const isPreserved = ({ position }: Sample) => position.entries.every(entry => this.#verdictOn(entry, present) === 'preserved')
    const preserved = samples.findLast(isPreserved)
    const loss: FailoverLoss = {
      verdict,
      node: present.node.id,
      from: preserved && Math.floor(preserved.at),
      until: Math.ceil(present.at),
    }
    publish('tidemark:failover-loss', () => ({ db: this.#cluster.name, ...loss }))

    const hasCommitted = last.node.load.committedAt > (preserved?.sentAt ?? Number.NEGATIVE_INFINITY)
    if (verdict !== 'unseen' || hasCommitted) this.#warn(`${describeLoss(loss)}. ${ADVICE}`)
  }

  #verdictOn({ lineage, offset }: PositionEntry, present: Sample): Exclude<Verdict, 'foreign'> {
    // A restore keeps the timeline, and only shortens it.
    const end = present.position.offsetIn(lineage)
    if (end !== undefined) return offset <= end ? 'preserved' : 'possibly-lost'

    const verdict = this.#cluster.verdict(lineage, offset)
    return verdict === 'foreign' || isLater(lineage, this.#cluster.timeline) ? 'possibly-lost' : verdict
  }
}
