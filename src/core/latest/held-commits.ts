/**
 * Keeps a read from showing a commit that the primary does not show yet.
 *
 * **The problem.** While a commit waits for a synchronous standby, the primary hides it, but other replicas apply it. A worker
 * then reads a new job on a replica, and its UPDATE on the primary finds no such row.
 *
 * **The rule.** If the primary holds its commits, a replica's answer counts only once the primary shows every commit that the
 * answer may include. Other clusters skip all of this.
 *
 * 1. After the answer, the replica is asked which commits it shows. Within one incarnation those only grow, so they include all
 *    that the read has seen. Concurrent reads share that query, but never one that was sent before their answer.
 * 2. Usually the primary's last answer has shown them all, and the primary is not asked.
 * 3. Otherwise it is asked until it shows them. It never hides them again, so the caller's next statement finds them.
 * 4. If that takes too long, the primary serves the read. Later reads skip the replica while it stays ahead.
 *
 * **A balanced address** may lead the query of step 1 to another server than the read. That server is first given time to reach
 * the end of the log that the primary has sent, which no replica can have passed.
 */

import type { EngineNode, LatestAnswer, Lease, ShownCommits } from '../engine/engine.ts'
import type { ExecutionContext } from '../execution/execution-context.ts'
import type { Node } from '../node/node.ts'
import type { Guarantee } from '../position/guarantee.ts'
import { LATEST_WAIT_MS } from '../routing/wait-allowance.ts'
import { describeError } from '../support/describe-error.ts'
import { batched } from '../time/batched.ts'
import type { PositionQueries } from './position-queries.ts'

/** A read that a replica has answered. */
export interface AnsweredRead {
  readonly node: Node
  readonly incarnation: string
  /** When it was sent. A read may wait for the primary about as long as it would take to run again. */
  readonly sentAt: number
}

interface Pause {
  readonly until: number
  /** The pause ends early when the primary shows these. `undefined`: the replica could not be asked. */
  readonly commits: ShownCommits | undefined
}

const PAUSE_MS = 1_000
const RETRY_MS = 2
/** A replica lists the commits since an answer of the primary. An older answer could make that list long. */
const MAX_ANSWER_AGE_MS = 1_000
const LOG_EVERY_MS = 60_000

export class HeldCommits<L extends Lease, N extends EngineNode<L>> {
  readonly #context: ExecutionContext<L, N>
  readonly #queries: PositionQueries<L, N>
  readonly #sharedQueries = new WeakMap<Node, (item: undefined) => Promise<ShownCommits | undefined>>()
  readonly #pauses = new WeakMap<Node, Pause>()

  constructor(context: ExecutionContext<L, N>, queries: PositionQueries<L, N>) {
    this.#context = context
    this.#queries = queries
  }

  /** Whether the rule applies to a replica's reads with this guarantee. The weaker ones were chosen to do without the primary. */
  concerns(guarantee: Guarantee | 'eventual'): boolean {
    const { primary } = this.#context.cluster
    return (
      primary?.servers.holdsCommits === true && primary.usable && guarantee !== 'eventual' && guarantee !== 'read-your-writes'
    )
  }

  /** Whether a read on `replica` would probably have to run again. */
  isAhead(replica: Node): boolean {
    const pause = this.#pauses.get(replica)
    return pause !== undefined && this.#context.clock.now() < pause.until && !this.#areOnPrimary(pause.commits)
  }

  /** Resolves to whether the answer counts. It does if the primary has gone, since nothing shows an older state then. Never rejects. */
  async confirm(read: AnsweredRead): Promise<boolean> {
    const { clock, cluster } = this.#context
    const answeredAt = clock.now()
    const deadline = answeredAt + LATEST_WAIT_MS + (answeredAt - read.sentAt)

    const commits = await this.#commitsOf(read, deadline)
    if (commits !== undefined && (await this.#untilOnPrimary(commits, deadline))) return true

    this.#pauses.set(read.node, { until: clock.now() + PAUSE_MS, commits })
    return !cluster.writable
  }

  /** Step 1. `undefined`: not known. */
  async #commitsOf({ node, incarnation }: AnsweredRead, deadline: number): Promise<ShownCommits | undefined> {
    if (node.balanced) return this.#commitsOfAnyServer(node, deadline)

    const commits = await this.#ask(node)
    return commits === undefined || commits.seen.incarnation === incarnation ? commits : this.#commitsOfAnyServer(node, deadline)
  }

  async #commitsOfAnyServer(node: Node, deadline: number): Promise<ShownCommits | undefined> {
    const { cluster } = this.#context
    const seen = (await this.#queries.fetch()) && this.#queries.lastAnswer?.seen
    const sent = seen && cluster.positionOf({ ...seen, applied: lesserOf(seen.applied, seen.flushed) })
    if (sent === undefined) return undefined

    do {
      const before = await this.#ask(node)
      if (before === undefined) return undefined
      if (!cluster.proves(before.seen, sent.entries)) continue

      // An answer's position may be newer than its list, so only the next list is complete.
      const commits = await this.#ask(node)
      return commits?.seen.incarnation === before.seen.incarnation ? commits : undefined
    } while (await this.#mayRetry(deadline))
    return undefined
  }

  /** Steps 2 and 3. */
  async #untilOnPrimary(commits: ShownCommits, deadline: number): Promise<boolean> {
    if (this.#areOnPrimary(commits)) return true

    do {
      if ((await this.#queries.fetch()) === undefined) return false
      if (this.#areOnPrimary(commits)) return true
    } while (await this.#mayRetry(deadline))
    return false
  }

  #areOnPrimary(commits: ShownCommits | undefined): boolean {
    const answer = this.#queries.lastAnswer
    return answer !== undefined && commits?.areIn(answer) === true
  }

  async #mayRetry(deadline: number): Promise<boolean> {
    const { clock } = this.#context
    if (clock.now() >= deadline) return false

    await new Promise<void>(resolve => clock.setTimer(resolve, RETRY_MS, { keepAlive: true }))
    return true
  }

  #ask(replica: Node): Promise<ShownCommits | undefined> {
    return this.#sharedQueries.getOrInsertComputed(replica, () => batched(() => this.#query(replica)))(undefined)
  }

  async #query(replica: Node): Promise<ShownCommits | undefined> {
    const { nodes, pollTimeoutMs, monitor, log } = this.#context
    const since = await this.#recentAnswer()
    try {
      return since && (await nodes.get(replica)?.shownCommits?.(since, pollTimeoutMs))
    } catch (error) {
      const message = `${replica.id} did not report which commits it shows (${describeError(error)}). It may be ahead of the primary, which waits for synchronous standbys, so the primary serves its reads`
      if (!monitor.isStopped) log.every(LOG_EVERY_MS, { kind: 'shown-commits', subject: replica.id }, message)
      return undefined
    }
  }

  async #recentAnswer(): Promise<LatestAnswer | undefined> {
    const last = this.#queries.lastAnswer
    if (last !== undefined && this.#context.clock.now() - last.seen.receivedAt < MAX_ANSWER_AGE_MS) return last
    return (await this.#queries.fetch()) && this.#queries.lastAnswer
  }
}

function lesserOf(applied: bigint | undefined, flushed: bigint | undefined): bigint | undefined {
  return flushed !== undefined && applied !== undefined && flushed < applied ? flushed : applied
}
