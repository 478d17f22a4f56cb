/**
 * The reader's rule of commit wait (`commit-wait.ts`): the fence of a read is a position that the primary gave to a query
 * that was sent at most the bound ago. The oldest such position is the easiest for a replica to have.
 *
 * **The age is judged when the read arrives.** A timer that expires positions would be late in a process that was
 * stopped, or that collects garbage. Without a young position the read asks the primary, as with `latest`. So the
 * queries in the background only save time, and an idle process sends none.
 *
 * **A replica that restarts may have less than it had.** A writer has seen the commit there, and acknowledged it at once.
 * The replica comes back without the commit, but with a position from just before it. So a position counts only for the
 * incarnations that were admitted when its query was sent (`read-lease.ts`). Every commit that an earlier incarnation
 * has shown to a writer is older than that query. `admits` checks this, also when the read has its connection.
 */

import { admits, type Fence, type FencePosition, opens } from '../routing/fence.js'
import type { Timer } from '../support/clock.js'
import { isWithin, type Moment, momentOf } from '../support/moment.js'
import type { CommitWaitContext, PrimaryPositions } from './context.js'
import type { InSync } from './in-sync.js'
import type { AdmittedReplicas } from './read-lease.js'

/** The primary is asked this often within the bound. A replica then serves at once while it lags by half the bound. */
const QUERIES_PER_BOUND = 4
/** At most so many positions are kept, however many reads with `latest` and writers ask the primary. */
const MAX_SAMPLES = 16
/** While the primary takes writes, it is asked for this many bounds after the last read. Reads come in bursts. */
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
  #readAt = Number.NEGATIVE_INFINITY
  #movedAt = Number.NEGATIVE_INFINITY
  #timer: Timer | undefined

  constructor(inSync: InSync, context: CommitWaitContext, queries: PrimaryPositions) {
    this.#inSync = inSync
    this.#context = context
    this.#queries = queries
    queries.onSend = () => this.#expect()
  }

  /** The fence of a read that has arrived. `undefined`: no position is young enough, so the primary must be asked. */
  fence(): RecentFence | undefined {
    const { clock, cluster } = this.#context
    const now = momentOf(clock)
    this.#readAt = now.at
    if (this.#admissionAt(now) === undefined) return undefined
    const samples = this.#samples
    while (samples.length > 0 && !isWithin(this.#boundMs, samples[0]!.sent, now)) samples.shift()
    // Ask in the background. A read itself asks only if a replica may have caught up, which steady lag rules out.
    if (this.#timer === undefined) this.#askIfDue(now.at)
    const fence = samples[0]?.fence
    if (fence === undefined || fence.lineage !== cluster.lineage || !cluster.writable) return undefined
    return fence
  }

  get #boundMs(): number {
    return (this.#admission ?? this.#inSync).boundMs
  }

  #admissionAt(now: Moment): AdmittedReplicas | undefined {
    const admission = this.#inSync.lease.at(now)
    if (admission !== this.#admission) this.#samples = []
    this.#admission = admission
    return admission !== undefined && now.at >= admission.from ? admission : undefined
  }

  /** Notes the time and the admitted replicas as a position query is sent, and returns the function that takes its answer. */
  #expect(): (position: FencePosition, connection: object | undefined) => void {
    const sent = momentOf(this.#context.clock)
    const admission = this.#admissionAt(sent)
    return (position, connection) => {
      const { lineage, offset, others } = position
      this.#inSync.answered(connection, sent)
      if (offset !== this.#newest?.offset) this.#movedAt = sent.at
      this.#newest = position
      if (admission === undefined || admission !== this.#admission) return
      this.#keep({ fence: { kind: 'at', lineage, offset, others, isLatest: true, incarnations: admission.incarnations }, sent })
    }
  }

  #keep(sample: Sample): void {
    const samples = this.#samples
    const last = samples.at(-1)
    if (last !== undefined && last.fence.lineage !== sample.fence.lineage) samples.length = 0
    else if (last !== undefined && sample.sent.at - last.sent.at < this.#boundMs / MAX_SAMPLES) return
    if (samples.push(sample) > MAX_SAMPLES + 1) samples.shift()
    if (this.#wasReadLately(sample.sent.at)) this.#follow(sample)
  }

  #wasReadLately(now: number): boolean {
    return now - this.#readAt < LINGER_BOUNDS * this.#boundMs
  }

  /** Keeps the replicas' known positions as new as the primary's, and plans the next query while the primary moves. */
  #follow({ fence, sent: { at: sentAt } }: Sample): void {
    const { clock, cluster, monitor } = this.#context
    const pauseMs = this.#boundMs / QUERIES_PER_BOUND
    for (const node of cluster.nodes) {
      const isDue = node.role === 'replica' && !node.balanced && sentAt - node.observedAt > pauseMs / 2
      if (isDue && node.usable && admits(fence, node) && !opens(fence, node)) void monitor.ask(node)
    }
    if (this.#timer !== undefined || sentAt - this.#movedAt > LINGER_BOUNDS * this.#boundMs) return
    this.#timer = clock.setTimer(
      () => {
        this.#timer = undefined
        if (!monitor.isStopped && !this.#queries.isAsking && this.#wasReadLately(clock.now())) void this.#queries.ask()
      },
      Math.max(1, sentAt + pauseMs - clock.now()),
    )
  }

  #askIfDue(now: number): void {
    const queries = this.#queries
    if (now - queries.askedAt >= this.#boundMs / QUERIES_PER_BOUND && !queries.isAsking) void queries.ask()
  }
}
