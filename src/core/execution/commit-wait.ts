/**
 * Commit wait: a read sees every write that was acknowledged with it, in any process, and the read asks no server.
 *
 * 1. **Writers** (this file). A commit is acknowledged when every replica has applied it, or when the bound has passed
 *    since the commit's answer arrived.
 * 2. **Readers** (`recent-fences.ts`). A replica may serve if it has applied a position that the primary gave to a query
 *    that was sent at most the bound ago.
 *
 * **Why that is enough.** A read begins after the acknowledgement. If every replica had the commit, any replica will do.
 * Otherwise the bound has passed since the commit. So the reader's query was sent after the commit, and its position
 * includes the commit. Each process measures only durations, on its own monotonic clock.
 *
 * **Every replica means every configured server but the primary.** This process may not reach a server that a reader
 * elsewhere does reach. And behind a balanced address it sees only one of the servers. Both cost each write the bound.
 *
 * **Nothing ends a hold early**: no signal, no full waiting room, no `close()`. The write is committed, and a caller who
 * heard of it sooner could miss it.
 */
import type { Node } from '../cluster/node.js'
import { hasPosition, type Target } from '../cluster/target.js'
import { publish } from '../events/events.js'
import type { Position } from '../position/position.js'
import { COMMITTED, type WritePolicy } from '../routing/write-policy.js'
import type { LastWrite } from '../session/last-write.js'
import type { Session } from '../session/session.js'
import { settleWithin } from '../support/settle-within.js'
import type { AcknowledgementContext } from './acknowledgement.js'

/** The name of commit wait among the write policies, in events and metrics. */
export const COMMIT_WAIT = 'commit-wait'

/** A writer waits this much longer than the bound, because its clock may run faster than a reader's. */
export const CLOCK_MARGIN = 0.05

const EVERY_REPLICA: Target = {
  key: COMMIT_WAIT,
  reached: (cluster, lineage, offset) => cluster.nodes.every(node => hasPosition(node, cluster, lineage, offset)),
}

/** Whether a write with this policy of its own waits. `COMMITTED` skips the wait. */
export function waitsWith(own: WritePolicy | undefined): boolean {
  return own !== COMMITTED
}

export class CommitWait {
  /** The bound, in milliseconds. */
  readonly boundMs: number
  readonly #context: AcknowledgementContext
  readonly #latestPosition: () => Promise<Position | undefined>
  readonly #holds = new Set<Promise<LastWrite>>()

  constructor(boundMs: number, context: AcknowledgementContext, latestPosition: () => Promise<Position | undefined>) {
    this.boundMs = boundMs
    this.#context = context
    this.#latestPosition = latestPosition
  }

  /**
   * Resolves when a commit may be acknowledged. Call it after the primary's answer has arrived, also if that is an error:
   * a duplicate key tells of somebody's row. `position` must include the commit. Without it the primary is asked, by a
   * query that is sent after this call. `undefined`: there is no other server to wait for. Never rejects.
   *
   * Without `position`, the commit is in doubt for its `authors`, and the hold's end makes them uncertain again. The server may
   * finish the commit during the hold, after a parallel read has settled the first doubt.
   */
  hold(position?: Position, authors: readonly Session[] = []): Promise<LastWrite> | undefined {
    const { nodes, primary } = this.#context.cluster
    if (nodes.length === 1 && nodes[0] === primary) return undefined
    const hold = this.#hold(position).finally(() => {
      this.#holds.delete(hold)
      if (position === undefined) for (const author of authors) author.doubt()
    })
    this.#holds.add(hold)
    return hold
  }

  /** Resolves when all holds that run now have ended. */
  async ended(): Promise<void> {
    await Promise.all(this.#holds)
  }

  async #hold(captured: Position | undefined): Promise<LastWrite> {
    const { clock, cluster } = this.#context
    const startedAt = clock.now()
    const until = startedAt + this.boundMs * (1 + CLOCK_MARGIN)
    // Asking would only load the servers.
    const isInVain = cluster.nodes.some(isNeverProven)
    const position = captured ?? (isInVain ? undefined : await this.#ask(until))
    const reached = !isInVain && position !== undefined && (await this.#reachesReplicas(position, until))
    // A timer may fire early by the monotonic clock.
    while (!reached && clock.now() < until) {
      await new Promise<void>(resolve => clock.setTimer(resolve, Math.max(1, until - clock.now()), { keepAlive: true }))
    }
    const waitedMs = clock.now() - startedAt
    publish('tidemark:acknowledged', () => {
      const lacking = reached ? [] : this.#lacking(isInVain ? undefined : position)
      return { db: cluster.name, policy: COMMIT_WAIT, reached, waitedMs, lacking }
    })
    return { position: position?.toString(), policy: COMMIT_WAIT, acknowledged: reached, waitedMs }
  }

  async #ask(until: number): Promise<Position | undefined> {
    const { clock } = this.#context
    const answer = await settleWithin(clock, until - clock.now(), this.#latestPosition)
    return 'value' in answer ? answer.value : undefined
  }

  /** Whether every replica is seen with the position before `until`. `false` may come sooner. */
  async #reachesReplicas({ entries }: Position, until: number): Promise<boolean> {
    const { clock, cluster, monitor, router } = this.#context
    if (entries.length === 0) return false
    if (entries.every(({ lineage, offset }) => EVERY_REPLICA.reached(cluster, lineage, offset))) return true
    monitor.nudge()
    return (await router.waitingRoom.waitForAll(entries, until - clock.now(), undefined, EVERY_REPLICA)) === 'caught-up'
  }

  /** The names of the servers that have cost a write the bound. */
  #lacking(position: Position | undefined): string[] {
    const { cluster } = this.#context
    const lacks = (node: Node) => position?.entries.some(({ lineage, offset }) => !hasPosition(node, cluster, lineage, offset))
    return cluster.nodes.filter(node => node !== cluster.primary && (isNeverProven(node) || lacks(node))).map(({ id }) => id)
  }
}

/** Whether no answer of the node can prove that its readers see a commit. */
function isNeverProven({ usable, balanced }: Node): boolean {
  return !usable || balanced
}
