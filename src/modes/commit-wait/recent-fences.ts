/**
 * The reader's rule of commit wait (`commit-wait.ts`): the fence of a read is a position of the primary whose query was sent
 * no longer ago than the bound. The oldest such position is the one that a replica is most likely to have.
 *
 * **The age is checked when the read arrives.** A timer that expires positions would be late in a process that was
 * suspended, or that collects garbage. Without a recent position the read queries the primary, as with `latest`. So the
 * background queries only save time, and an idle process sends none.
 *
 * **A replica that restarts may have less than it had.** Suppose that a writer has seen its commit there, and acknowledged it.
 * The replica comes back without the commit, but with a position from just before it. So a position counts only for the
 * incarnations that were admitted when its query was sent (`read-lease.ts`). Every commit that a writer has seen on an
 * earlier incarnation is older than that query. `admits` checks this, and does so again when the read has its connection.
 */

import { admits, type Fence, type FencePosition, opens } from '../../core/routing/fence.ts'
import type { Timer } from '../../core/time/clock.ts'
import { isWithin, type Moment, momentOf } from '../../core/time/moment.ts'
import type { CommitWaitContext, PrimaryPositions } from './context.ts'
import type { InSync } from './in-sync.ts'
import type { AdmittedReplicas } from './read-lease.ts'

/** With this many position queries per bound, a replica serves without a wait while it lags by half the bound. */
const QUERIES_PER_BOUND = 4
/** Limits the positions that are kept, however often writers and reads with `latest` query the primary. */
const MAX_SAMPLES = 16
/** While the primary takes writes, queries continue for this many bounds after the last read, since reads come in bursts. */
const LINGER_BOUNDS = 3

export type RecentFence = Extract<Fence, { readonly kind: 'at' }>

interface Sample {
  readonly fence: RecentFence
  readonly sent: Moment
}

export class RecentFences {
  readonly #inSync: InSync
  readonly #context: CommitWaitContext
  readonly #queries: PrimaryPositions
  /** The oldest first. */
  #samples: Sample[] = []
  /** The samples count only while this admission lasts. */
  #admission: AdmittedReplicas | undefined
  #newest: FencePosition | undefined
  #lastReadAt = Number.NEGATIVE_INFINITY
  #primaryAdvancedAt = Number.NEGATIVE_INFINITY
  #timer: Timer | undefined

  constructor(inSync: InSync, context: CommitWaitContext, queries: PrimaryPositions) {
    this.#inSync = inSync
    this.#context = context
    this.#queries = queries
    queries.onSend = () => this.#onQuerySent()
  }

  /** The fence of a read that has arrived. `undefined`: no position is recent enough, so the read must query the primary. */
  fence(): RecentFence | undefined {
    const { clock, cluster } = this.#context
    const now = momentOf(clock)
    this.#lastReadAt = now.at
    if (this.#admissionAt(now) === undefined) return undefined

    const samples = this.#samples
    while (samples[0] !== undefined && !isWithin(this.#boundMs, samples[0].sent, now)) samples.shift()

    // Query in the background. A read itself queries only if a replica may have caught up, which steady lag rules out.
    if (this.#timer === undefined) this.#queryIfDue(now.at)

    const fence = samples[0]?.fence
    if (fence === undefined || fence.lineage !== cluster.timeline || !cluster.writable) return undefined
    return fence
  }

  get #boundMs(): number {
    return (this.#admission ?? this.#inSync).boundMs
  }

  /** Returns the admission once its grace period is over. Drops the samples of an earlier admission. */
  #admissionAt(now: Moment): AdmittedReplicas | undefined {
    const admission = this.#inSync.lease.at(now)
    if (admission !== this.#admission) this.#samples = []
    this.#admission = admission
    return admission !== undefined && now.at >= admission.from ? admission : undefined
  }

  /** Notes the time and the admitted replicas of a position query, and returns the function that takes its result. */
  #onQuerySent(): (position: FencePosition, connection: object | undefined) => void {
    const sent = momentOf(this.#context.clock)
    const admission = this.#admissionAt(sent)

    return (position, connection) => {
      const { lineage, offset, others } = position
      this.#inSync.onPositionResponse(connection, sent)
      if (offset !== this.#newest?.offset) this.#primaryAdvancedAt = sent.at
      this.#newest = position

      if (admission === undefined || admission !== this.#admission) return
      this.#addSample({
        fence: { kind: 'at', lineage, offset, others, isLatest: true, incarnations: admission.incarnations },
        sent,
      })
    }
  }

  #addSample(sample: Sample): void {
    const samples = this.#samples
    const last = samples.at(-1)
    if (last !== undefined) {
      const isNewTimeline = last.fence.lineage !== sample.fence.lineage
      if (isNewTimeline) samples.length = 0
      else if (sample.sent.at - last.sent.at < this.#boundMs / MAX_SAMPLES) return
    }
    if (samples.push(sample) > MAX_SAMPLES + 1) samples.shift()

    if (!this.#hasRecentReads(sample.sent.at)) return
    this.#pollReplicas(sample)
    this.#scheduleQuery(sample.sent.at)
  }

  #hasRecentReads(now: number): boolean {
    return now - this.#lastReadAt < LINGER_BOUNDS * this.#boundMs
  }

  get #queryIntervalMs(): number {
    return this.#boundMs / QUERIES_PER_BOUND
  }

  /** Polls the replicas that are not known to have the sample, so that their positions are as recent as the primary's. */
  #pollReplicas({ fence, sent }: Sample): void {
    const { cluster, monitor } = this.#context
    for (const node of cluster.nodes) {
      const isDue = node.role === 'replica' && !node.balanced && sent.at - node.health.observedAt > this.#queryIntervalMs / 2
      if (isDue && node.usable && admits(fence, node) && !opens(fence, node)) void monitor.poll(node)
    }
  }

  /** Schedules the next position query, unless the primary's position has stopped advancing. */
  #scheduleQuery(lastSentAt: number): void {
    const { clock, monitor } = this.#context
    const isPrimaryIdle = lastSentAt - this.#primaryAdvancedAt > LINGER_BOUNDS * this.#boundMs
    if (this.#timer !== undefined || isPrimaryIdle) return

    const delayMs = Math.max(1, lastSentAt + this.#queryIntervalMs - clock.now())
    this.#timer = clock.setTimer(() => {
      this.#timer = undefined
      if (!monitor.isStopped && !this.#queries.isQuerying && this.#hasRecentReads(clock.now())) void this.#queries.fetch()
    }, delayMs)
  }

  #queryIfDue(now: number): void {
    const queries = this.#queries
    if (now - queries.queriedAt >= this.#queryIntervalMs && !queries.isQuerying) void queries.fetch()
  }
}
