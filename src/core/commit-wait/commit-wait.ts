/**
 * Commit wait: a read sees every write that was acknowledged with it, in any process, and needs no token.
 *
 * **The problem.** Some clients carry no token. `latest` serves them, but its reads wait for a position query on the primary.
 * Commit wait moves that cost to the writes. The *bound* (`commitWaitMs`) limits how long a write waits for replicas.
 *
 * 1. **Writers** (this file). A commit is *held* until every in-sync replica has applied it, or until the bound has passed
 *    since the commit's answer arrived. The writer adds 5 % to the bound, for clocks that drift.
 * 2. **Readers** (`recent-fences.ts`). A replica may serve if it has applied a position that the primary gave to a query
 *    that was sent at most the bound ago.
 *
 * **Example.** The bound is 100 ms. Process A commits at 0 ms. The replica has stalled, so A acknowledges at 105 ms. Process B
 * reads at 110 ms, with a position that it asked for at 10 ms or later. That position includes the commit, so the replica
 * cannot serve. Had the replica applied the commit after 2 ms, A would have acknowledged it then.
 *
 * **Why that is enough.** A read begins after the acknowledgement. If every in-sync replica had the commit, any of them will do.
 * Otherwise the bound has passed since the commit. So the reader's query was sent after the commit, and its position
 * includes the commit. Each process measures only durations, on its own monotonic clock.
 *
 * Each process shows an *entry* on the primary, which names the replicas that its writes wait for. A *lease* lets a reader
 * trust those entries for two seconds.
 *
 * **A write skips a dead replica** in `#hold` below, which waits only for the replicas in `inSync.requiredWait`.
 * `replica-health.ts` finds the replica dead, and `replica-choice.ts` takes it out of this process's entry on the primary.
 * `wait-list.ts` drops it about two seconds later, when no reader's lease can name it. Until then, each write waits for the
 * bound. So does a write that must wait for a balanced address, where it sees only one of the servers.
 *
 * **Nothing ends a hold early**: no signal, no full waiting room, no `close()`. The write is committed, and a caller that
 * heard of it sooner could miss it. Errors, rollbacks after writes and notifications are held, too: they may reveal a commit.
 *
 * **Order of reading.**
 *
 * 1. This file with `awaited-replicas.ts`, then `recent-fences.ts`: the two rules.
 * 2. `in-sync.ts`: why a writer may skip a replica. Its parts are `entry.ts`, `wait-list.ts` and `read-lease.ts`.
 * 3. `replica-choice.ts`, `replica-health.ts`: which replicas are in sync. `out-of-sync.ts` tells the operator.
 * 4. `callers.ts`, `spread.ts`: one caller's reads never go backwards.
 *
 * **Outside this folder,** under `src`:
 *
 * - `core/database/commit-wait-parts.ts` connects commit wait to an engine.
 * - `core/write/writes.ts` and `core/transaction/transaction.ts` begin the holds.
 * - `core/latest/latest-fences.ts` gives a read its fence. `core/session/bookmark.ts` records what a caller has seen.
 * - `core/cache/fenced-cache.ts` needs the primary's present position, because writes do not wait for caches.
 * - `engines/postgres` and `engines/mysql` show the entries: `server/entries.ts`, `connections/entry-board.ts`.
 * - `engines/sql/held-rows.ts` holds a write's rows. `engines/sql/admin/entry-findings.ts` serves `tidemark status`.
 * - `proxy/client/commit-gate.ts` holds the proxy's messages. `proxy/client/bookmarks.ts` makes each client a caller.
 */

import type { Target } from '../cluster/target.js'
import { publish } from '../events/events.js'
import type { Position } from '../position/position.js'
import { COMMITTED, type WritePolicy } from '../routing/write-policy.js'
import type { LastWrite } from '../session/last-write.js'
import type { Session } from '../session/session.js'
import { type Moment, momentOf, sleepUntil } from '../support/moment.js'
import { settleWithin } from '../support/settle-within.js'
import { AwaitedReplicas } from './awaited-replicas.js'
import type { CommitWaitContext } from './context.js'
import { CLOCK_MARGIN } from './entry.js'
import type { FrequentCommits } from './frequent-commits.js'
import type { InSync } from './in-sync.js'

/** The name of commit wait among the write policies, in events and metrics. */
export const COMMIT_WAIT = 'commit-wait'

/** Whether a write with this policy of its own waits. `COMMITTED` skips the wait. */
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
   * Resolves when a commit may be acknowledged. Call it after the primary's answer has arrived, also if that is an error:
   * a duplicate key reveals another user's row. `position` must include the commit. Without it the primary is asked, by a
   * query that is sent after this call. `undefined`: there is no other server to wait for. Never rejects.
   *
   * Without `position`, the commit is in doubt for its `authors`, and the hold's end makes them uncertain again. The server may
   * finish the commit during the hold, after a parallel read has settled the first doubt.
   *
   * `isPending`: the statement looks like a read, and is held only because it has not been classified yet.
   */
  hold(position?: Position, authors: readonly Session[] = [], isPending = false): Promise<LastWrite> | undefined {
    if (!isPending) this.#frequentCommits.count(authors)

    const commit = momentOf(this.#context.clock)
    if (this.#isAlone && this.#inSync.isProven(commit)) return undefined
    const hold = this.#hold(commit, position).finally(() => {
      this.#holds.delete(hold)
      if (position === undefined) for (const author of authors) author.causal.doubt()
    })
    this.#holds.add(hold)
    return hold
  }

  /** Resolves when all holds that run now have ended. */
  async ended(): Promise<void> {
    await Promise.all(this.#holds)
  }

  get isHolding(): boolean {
    return this.#holds.size > 0
  }

  get #isAlone(): boolean {
    const { nodes, primary } = this.#context.cluster
    return nodes.length === 1 && nodes[0] === primary && this.#inSync.requiredWait.waitsFor.length === 0
  }

  async #hold(commit: Moment, captured: Position | undefined): Promise<LastWrite> {
    const { clock, cluster } = this.#context
    const inSync = this.#inSync
    let asked: Promise<Position | undefined> | undefined
    const ask = () => (asked ??= this.#latestPosition())
    const deadline = () => commit.at + inSync.boundFor(commit) * (1 + CLOCK_MARGIN)
    if (!inSync.isProven(commit)) await this.#within(deadline(), ask)
    // Only an exchange of entries tells the other processes' bounds. So this wait has the exchange's own time limit.
    if (!inSync.isProven(commit) && (!inSync.hasPeriod || clock.now() < deadline())) await inSync.exchange()

    const until = deadline()
    const awaited = new AwaitedReplicas(inSync.requiredWait, cluster, inSync.choice)
    const usesReplicas = inSync.readsFromReplicas || !awaited.isEmpty
    if (usesReplicas) void inSync.choice.health.time(() => captured ?? ask())
    // No answer could end such a hold before the bound, so position queries would only load the servers.
    const isInVain = !inSync.isProven(commit) || !cluster.writable || !awaited.canBeSeen
    const position = captured ?? (isInVain || awaited.isEmpty ? undefined : await this.#within(until, ask))
    const reached = !isInVain && (awaited.isEmpty || (await this.#reaches(awaited, position, until)))
    if (!reached) await sleepUntil(clock, until)
    const waitedMs = clock.now() - commit.at
    if (reached && this.#isAlone) return { position: position?.toString(), policy: undefined, acknowledged: true, waitedMs: 0 }
    publish('tidemark:acknowledged', () => {
      const lacking = reached ? [] : awaited.lacking(isInVain ? undefined : position)
      const skipped = reached && usesReplicas ? awaited.skipped : []
      return { db: cluster.name, policy: COMMIT_WAIT, reached, waitedMs, lacking, skipped }
    })
    return { position: position?.toString(), policy: COMMIT_WAIT, acknowledged: reached, waitedMs }
  }

  async #within<T>(until: number, work: () => Promise<T>): Promise<T | undefined> {
    const { clock } = this.#context
    const answer = await settleWithin(clock, Math.max(0, until - clock.now()), work)
    return 'value' in answer ? answer.value : undefined
  }

  /** Whether the replicas are seen with the position before `until`. `false` may come sooner. */
  async #reaches(replicas: Target, position: Position | undefined, until: number): Promise<boolean> {
    const { clock, cluster, router } = this.#context
    if (position === undefined || position.isZero) return false
    if (position.entries.every(({ lineage, offset }) => replicas.reached(cluster, lineage, offset))) return true
    return (await router.waitingRoom.waitForAll(position.entries, until - clock.now(), undefined, replicas)) === 'caught-up'
  }
}
