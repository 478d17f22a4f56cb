/**
 * Finds reads that wait for a lock on a replica, so that the primary can serve them.
 *
 * A replica replays the lock of a migration at once, and releases it with the commit. A delayed replica would keep the
 * read for the whole delay. And the migration may itself wait on the primary for this client: no server sees that
 * deadlock. On the primary, the read waits as it would directly.
 */
import type { Node } from '../../core/node/node.ts'
import { WAITING_FOR_LOCKS } from '../../engines/postgres/send/blocked-reads.ts'
import type { ProxyDatabase } from './connector.ts'

const QUERY_EVERY_MS = 500

/** The ticket of a read whose answer is not on its way to the client yet. */
interface Movable {
  readonly holder?: { leaveIfAmong?(processIds: readonly number[]): void }
}

export class LockWaits {
  readonly #database: ProxyDatabase
  readonly #watched = new Set<Node>()

  constructor(database: ProxyDatabase) {
    this.#database = database
  }

  /** Call it when a read is sent to the replica. Only reads that last from one look to the next cost a query. */
  watch(node: Node, earlier: readonly unknown[] = []): void {
    if (this.#watched.has(node)) return
    this.#watched.add(node)
    this.#database.clock.setTimer(() => void this.#look(node, new Set(earlier)), QUERY_EVERY_MS)
  }

  async #look(node: Node, earlier: ReadonlySet<unknown>): Promise<void> {
    const { inFlight, context } = this.#database.executor
    const slowReads = () => inFlight.readsOn(node).filter(use => earlier.has(use))
    // Behind a balanced address, an id may be another server's. That costs only a read on the primary.
    const target = slowReads().length > 0 ? context.nodes.get(node) : undefined
    const waiting = (await target?.queryQuickly<{ readonly pid: number }>(WAITING_FOR_LOCKS).catch(() => [])) ?? []
    const processIds = waiting.map(({ pid }) => pid)
    for (const { lease } of slowReads()) (lease as Movable).holder?.leaveIfAmong?.(processIds)
    this.#watched.delete(node)
    if (inFlight.readsOn(node).length > 0) this.watch(node, inFlight.readsOn(node))
  }
}
