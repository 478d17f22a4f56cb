/**
 * Tells the operator which commits a failover or a restore may have lost, without any token (rule 4 in ARCHITECTURE.md).
 *
 * The polls have recorded how far the old primary had come at which time (`cluster/primary-samples.ts`). When the present
 * primary's position no longer includes some of those samples, they are compared with the fork point. They are forgotten at
 * that moment, so each loss is reported once.
 *
 * **What a poll cannot show.** Commits after the last poll are in no sample, and WAL that was not flushed usually has no commit.
 * Neither proves a loss, and either is part of most clean switchovers. So they reach the log only if this process has itself
 * committed in that time. With GTIDs, the old primary of a switchover still runs, and can tell its last commit after all.
 */

import type { Cluster } from '../cluster/cluster.ts'
import type { Monitor } from '../cluster/monitor.ts'
import type { EndedSamples, Sample } from '../cluster/primary-samples.ts'
import { publish } from '../events/events.ts'
import { describeLoss, type FailoverLoss } from '../events/failover-loss.ts'
import type { LostWriteDetector } from '../execution/lost-write-detector.ts'
import { numberIn } from '../gtid/term.ts'
import { timelineIn } from '../position/executed.ts'
import type { Verdict } from '../position/failover-verdict.ts'
import type { PositionEntry } from '../position/position.ts'
import { isLater } from '../position/timeline.ts'

const ADVICE = 'Keep the disk of the old primary: it may still have them.'
const ADVICE_IN_DOUBT = 'Keep the disk of the old primary, unless this was a clean switchover, which loses none.'

export class FailoverLosses {
  readonly #cluster: Cluster
  readonly #monitor: Monitor
  readonly #detector: LostWriteDetector
  readonly #warn: (message: string) => void

  constructor(cluster: Cluster, monitor: Monitor, detector: LostWriteDetector, warn: (message: string) => void) {
    this.#cluster = cluster
    this.#monitor = monitor
    this.#detector = detector
    this.#warn = warn
  }

  /** Reports once the fork point has been read. Never rejects. */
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

    const hasCommitted = last.node.load.committedAt > (preserved?.sentAt ?? Number.NEGATIVE_INFINITY)
    const isLogged = verdict !== 'unseen' || (hasCommitted && !(await this.#isHandedOver(last)))
    publish('tidemark:failover-loss', () => ({ db: this.#cluster.name, ...loss }))
    if (isLogged) this.#warn(`${describeLoss(loss)}. ${verdict === 'possibly-lost' ? ADVICE : ADVICE_IN_DOUBT}`)
  }

  /** Whether the old primary still runs, and the new one has every GTID that it has committed. Takes at most one poll. */
  async #isHandedOver({ node, incarnation, position }: Sample): Promise<boolean> {
    const isRunning = () => node.position.executed !== undefined && node.health.reachable && node.incarnation === incarnation
    if (!isRunning()) return false

    await this.#monitor.refresh()
    if (!isRunning() || node.health.observedAt <= node.load.committedAt) return false

    const { own, highest } = node.position.executed!
    return own.every(uuid => {
      const [timeline, offset] = [timelineIn(uuid, incarnation!), numberIn(highest, uuid)]
      const isReset = offset < (position.offsetIn(timeline) ?? 0n)
      return !isReset && this.#cluster.verdict(timeline, offset) === 'preserved'
    })
  }

  #verdictOn({ lineage, offset }: PositionEntry, present: Sample): Exclude<Verdict, 'foreign'> {
    // A restore keeps the timeline, and only shortens it.
    const end = present.position.offsetIn(lineage)
    if (end !== undefined) return offset <= end ? 'preserved' : 'possibly-lost'

    const verdict = this.#cluster.verdict(lineage, this.#beforeOldGap(lineage, offset))
    return verdict === 'foreign' || isLater(lineage, this.#cluster.timeline) ? 'possibly-lost' : verdict
  }

  /** A GTID behind a gap is never preserved. But a gap that the old primary had too is no loss, if the new one reaches as far. */
  #beforeOldGap(timeline: string, offset: bigint): bigint {
    const term = this.#cluster.numbering?.term
    const uuid = term?.uuids.get(term.renamed(timeline))
    if (term?.before === undefined || uuid === undefined || numberIn(term.last.executed.highest, uuid) < offset) return offset

    const complete = numberIn(term.before.executed.applied, uuid)
    return complete < offset ? complete : offset
  }
}
