/**
 * Commit wait: a read sees every write that was acknowledged with it, in any process, and needs no token.
 *
 * **The problem.** Some clients carry no token. `latest` serves them, but its reads wait for a position query on the primary.
 * Commit wait moves that cost to the writes. The *bound* (`commitWaitMs`) limits how long a write waits for replicas.
 *
 * 1. **Writers** (this file). A commit is *held* until every in-sync replica has applied it, or until the bound has passed
 *    since the commit's answer arrived. The writer adds 5 % to the bound, for clocks that drift.
 * 2. **Readers** (`recent-fences.ts`). A replica may serve if it has applied a position of the primary whose query
 *    was sent no longer ago than the bound.
 *
 * **Example.** The bound is 100 ms. Process A commits at 0 ms. The replica has stalled, so A acknowledges at 105 ms. Process B
 * reads at 110 ms, with a position that it queried at 10 ms or later. That position includes the commit, so the replica
 * cannot serve. Had the replica applied the commit after 2 ms, A would have acknowledged it then.
 *
 * **Why that is enough.** A read begins after the acknowledgement. If every in-sync replica had the commit, any of them will do.
 * Otherwise the bound has passed since the commit. So the reader's query was sent after the commit, and its position
 * includes the commit. Each process measures only durations, on its own monotonic clock.
 *
 * Each process publishes an *entry* on the primary, which names the replicas that its writes wait for. A *lease* lets a reader
 * trust those entries for two seconds.
 *
 * **A write skips a dead replica** in `#hold` below, which waits only for the replicas in `inSync.requiredWait`.
 * `replica-health.ts` finds the replica dead, and `replica-choice.ts` takes it out of this process's entry on the primary.
 * `wait-list.ts` drops it about two seconds later, when no reader's lease can name it. Until then, each write waits for the
 * bound. So does a write that must wait for a balanced address, where it sees only one of the servers, and one
 * whose own entry is missing or younger than the bound (`in-sync.ts`).
 *
 * **Nothing ends a hold early**: no signal, no full waiting room, no `close()`. The write is committed, and a caller that
 * learned of it sooner could miss it. Errors, rollbacks after writes and notifications are held, too: they may reveal a commit.
 *
 * **Order of reading.**
 *
 * 1. This file with `awaited-replicas.ts`, then `recent-fences.ts`: the two rules.
 * 2. `in-sync.ts`: why a writer may skip a replica. Its parts are `entry.ts`, `wait-list.ts` and `read-lease.ts`.
 * 3. `replica-choice.ts`, `replica-health.ts`: which replicas are in sync. `out-of-sync.ts` logs the changes.
 * 4. `callers.ts`, `spread.ts`: one caller's reads never go backwards.
 *
 * **Outside this folder,** under `src`:
 *
 * - `commit-wait/commit-wait-parts.ts` connects commit wait to an engine.
 * - `modes/commits/commit.ts` begins the holds, and `modes/commits/tracked-step.ts` those inside an open transaction.
 * - `core/latest/latest-fences.ts` gives a read its fence. `modes/bookmarks/bookmark.ts` records what a caller has seen.
 * - `modes/caches/fenced-cache.ts` needs the primary's present position, because writes do not wait for caches.
 * - `engines/postgres` and `engines/mysql` publish the entries: `server/entries.ts`, `connections/entry-board.ts`.
 * - `engines/sql/pool/held-rows.ts` holds a write's rows. `engines/sql/admin/entry-findings.ts` serves `tidemark status`.
 * - `proxy/client/state/commit-gate.ts` holds the proxy's messages. `proxy/client/state/bookmarks.ts` makes each client a caller.
 */

import type { Target } from '../../core/cluster/target.ts'
import { publish } from '../../core/events/events.ts'
import type { Position } from '../../core/position/position.ts'
import type { WritePolicy } from '../../core/seam/write-policy.ts'
import { type Moment, momentOf, sleepUntil } from '../../core/time/moment.ts'
import { settleWithin } from '../../core/time/settle-within.ts'
import type { Session } from '../sessions/session/session.ts'
import type { LastWrite } from '../sessions/state/last-write.ts'
import { COMMITTED } from '../strategies/policy-terms.ts'
import { AwaitedReplicas } from './awaited-replicas.ts'
import type { CommitWaitContext } from './context.ts'
import { CLOCK_MARGIN } from './entry.ts'
import type { FrequentCommits } from './frequent-commits.ts'
import type { InSync } from './in-sync.ts'

/** The name of commit wait among the write policies, in events and metrics. */
export const COMMIT_WAIT = 'commit-wait'

/** Whether commit wait holds a write that has this policy of its own. `COMMITTED` skips the wait. */
export function waitsWith(own: WritePolicy | undefined): boolean {
  return own !== COMMITTED
}

export class CommitWait {
  /** The bound, in milliseconds. */
  readonly boundMs: number
  readonly #inSync: InSync
  readonly #context: CommitWaitContext
  readonly #latestPosition: () => Promise<Position | undefined>
  readonly #frequentCommits: FrequentCommits
  readonly #holds = new Set<Promise<LastWrite>>()

  constructor(
    inSync: InSync,
    context: CommitWaitContext,
    frequentCommits: FrequentCommits,
    latestPosition: () => Promise<Position | undefined>,
  ) {
    this.boundMs = inSync.boundMs
    this.#inSync = inSync
    this.#context = context
    this.#latestPosition = latestPosition
    this.#frequentCommits = frequentCommits
  }

  /**
   * Resolves when a commit may be acknowledged, and never rejects. Returns `undefined` if there is no other server to wait
   * for. Call it after the primary's response has arrived, even if that is an error: a duplicate key reveals another user's row.
   *
   * `position` must include the commit. Without it, a query that is sent after this call fetches the primary's position. The
   * commit is then in doubt, so the end of the hold makes its `authors` uncertain again: the server may finish the commit
   * during the hold, after a concurrent read has made them certain.
   *
   * `isPending`: the statement looks like a read, and is held only because it has not been classified yet.
   */
  hold(position?: Position, authors: readonly Session[] = [], isPending = false): Promise<LastWrite> | undefined {
    if (!isPending) this.#frequentCommits.count(authors)

    const commit = momentOf(this.#context.clock)
    if (this.#hasOnlyPrimary && this.#inSync.isProven(commit) && this.#inSync.minimumHoldFor(commit) === 0) return undefined

    const hold = this.#hold(commit, position).finally(() => {
      this.#holds.delete(hold)
      if (position === undefined) for (const author of authors) author.causal.doubt()
    })
    this.#holds.add(hold)
    return hold
  }

  /** Resolves when the holds that are in flight now have ended. */
  async ended(): Promise<void> {
    await Promise.all(this.#holds)
  }

  get isHolding(): boolean {
    return this.#holds.size > 0
  }

  get #hasOnlyPrimary(): boolean {
    const { nodes, primary } = this.#context.cluster
    return nodes.length === 1 && nodes[0] === primary && this.#inSync.requiredWait.waitsFor.length === 0
  }

  async #hold(commit: Moment, captured: Position | undefined): Promise<LastWrite> {
    const { clock, cluster } = this.#context
    const inSync = this.#inSync
    let positionQuery: Promise<Position | undefined> | undefined
    const queryPosition = () => (positionQuery ??= this.#latestPosition())

    // 1. Prove that this process's entry still stands. A position query usually does, and otherwise an exchange of entries.
    if (!inSync.isProven(commit)) await this.#runUntil(this.#deadline(commit), queryPosition)
    // Only an exchange reveals the other processes' bounds. So it has its own timeout, and may outlast the deadline.
    const needsExchange = !inSync.isProven(commit) && (!inSync.hasPeriod || clock.now() < this.#deadline(commit))
    if (needsExchange) await inSync.exchange()

    // 2. Choose the replicas to wait for, and use this commit to check their lag.
    const deadline = this.#deadline(commit)
    const minimumMs = inSync.minimumHoldFor(commit)
    const awaited = new AwaitedReplicas(inSync.requiredWait, cluster, inSync.choice)
    const usesReplicas = inSync.readsFromReplicas || !awaited.isEmpty
    if (usesReplicas) void inSync.choice.health.checkLag(() => captured ?? queryPosition())

    // 3. Wait for the replicas or the deadline. If no response could end the hold sooner, queries would only add load.
    const mustWaitOutBound = !inSync.isProven(commit) || !cluster.writable || !awaited.isObservable
    const needsQuery = captured === undefined && !mustWaitOutBound && !awaited.isEmpty
    const position = needsQuery ? await this.#runUntil(deadline, queryPosition) : captured
    const reached = !mustWaitOutBound && (awaited.isEmpty || (await this.#waitForReplicas(awaited, position, deadline)))
    if (!reached) await sleepUntil(clock, deadline)
    else if (minimumMs > 0) await sleepUntil(clock, commit.at + minimumMs)

    // 4. Report the wait, unless there was none.
    const waitedMs = clock.now() - commit.at
    if (reached && this.#hasOnlyPrimary && minimumMs === 0) {
      return { position: position?.toString(), policy: undefined, acknowledged: true, waitedMs: 0 }
    }
    publish('tidemark:acknowledged', () => {
      const lacking = reached ? [] : awaited.lacking(mustWaitOutBound ? undefined : position)
      const skipped = reached && usesReplicas ? awaited.skipped : []
      return { db: cluster.name, policy: COMMIT_WAIT, reached, waitedMs, lacking, skipped }
    })
    return { position: position?.toString(), policy: COMMIT_WAIT, acknowledged: reached, waitedMs }
  }

  /** When the bound has passed on every process's clock. An exchange or a proof may change the result. */
  #deadline(commit: Moment): number {
    return commit.at + this.#inSync.boundFor(commit) * (1 + CLOCK_MARGIN)
  }

  /** Resolves to `undefined` if `work` fails, or misses the deadline. */
  async #runUntil<T>(deadline: number, work: () => Promise<T>): Promise<T | undefined> {
    const { clock } = this.#context
    const result = await settleWithin(clock, Math.max(0, deadline - clock.now()), work)
    return 'value' in result ? result.value : undefined
  }

  /** Resolves to whether the replicas have applied the position by the deadline. It may resolve to `false` before then. */
  async #waitForReplicas(replicas: Target, position: Position | undefined, deadline: number): Promise<boolean> {
    const { clock, cluster, router } = this.#context
    if (position === undefined || position.isZero) return false
    if (position.entries.every(({ lineage, offset }) => replicas.reached(cluster, lineage, offset))) return true

    const result = await router.waitingRoom.waitForAll(position.entries, deadline - clock.now(), undefined, replicas)
    return result === 'caught-up'
  }
}
