/** Notes which connections are in use, and cuts them when their server was replaced or cannot be reached. */

import type { Cluster } from '../cluster/cluster.ts'
import type { Lease } from '../engine/engine.ts'
import type { Node } from '../node/node.ts'
import { OutcomeUnknownError } from './errors.ts'

/** Stands for the successor of a deposed primary, until that one takes writes. */
const NOT_YET_KNOWN = 'another server'
const TURNED_AWAY = new Error('the request looks for another server')

/** One use of a connection: by one statement until its answer, or by a caller that keeps it for several statements. */
export interface Use<L extends Lease> {
  readonly node: Node
  readonly lease: L
  /** Whether this use is a read that another node can serve as well. */
  readonly movesOn: boolean
  /** Set for a read that may leave a silent primary, too. Returns whether a replica can serve it now. */
  readonly leavesPrimary: (() => boolean) | undefined
  /**
   * The name of the node that replaces this connection's server as the primary. The connection was cut then, and
   * any later answer on it does not count. `undefined`: the connection was not cut for that reason.
   */
  successor: string | undefined
  /** The index in the list of all uses. */
  index: number
}

/** A caller that waits for a connection. */
interface Arrival {
  readonly node: Node
  readonly toPrimary: boolean
  /** See {@link Use.leavesPrimary}. */
  readonly leavesPrimary: (() => boolean) | undefined
}

/**
 * Cuts connections whose server may never answer, or whose answers do not count any more.
 *
 * **The danger.** A server that freezes, or loses its network, keeps its connections open and never answers. Without
 * a time-out of the driver, a statement there waits for ever. If the server wakes up after a failover, it
 * acknowledges writes that are lost.
 *
 * **The rules.**
 *
 * 1. A node cannot be reached: its reads are cut if another node can serve them. On the primary, that holds only after a
 *    failed poll, for reads that a replica would serve but for their request's order (`order/request-order.ts`), a redirect
 *    or a change of user. After a long silence it also holds for the read pool (`read/silent-primary.ts`).
 * 2. Another server becomes the primary: everything is cut that was sent to the old server as the primary. The new
 *    server may be another node, or have the same address. Reads that another node can serve may finish if the old
 *    server still answers.
 * 3. The old primary is deposed, and no successor takes writes yet: the same is cut. It is deposed when the authority or
 *    other evidence speaks against it, or when its address leads to a replica. To wait for the successor would be too
 *    late: the old server goes on committing, and the successor may never get these commits.
 *
 * While the primary is only silent or read-only, nothing else is cut. It may come back, and may have executed the statements.
 * A promotion cuts nothing either, until Tidemark has accepted the new primary (`succession.ts`).
 */
export class InFlight<L extends Lease> {
  readonly #cluster: Cluster
  readonly #cut: (node: Node, lease: L, reason?: Error) => void
  /** In any order. Each statement enters and leaves, and a `Set` would build a new table again and again. */
  readonly #uses: Use<L>[] = []
  /**
   * Connections that were cut because another server became the primary, each with that server's name. The
   * application may still hold such a connection. Its next statement on it must fail as well.
   */
  readonly #successors = new WeakMap<L, string>()
  /** Callers that wait for a connection. Each key is a function that sends its caller to look for another node. */
  readonly #arriving = new Map<() => void, Arrival>()
  /** The primary as it was when it was accepted. */
  #primary: Node | undefined
  #timeline: string | undefined
  #incarnation: string | undefined
  /** The primary did not answer the last time. When it answers again, it may be another server. */
  #wasLost = false

  constructor(cluster: Cluster, cut: (node: Node, lease: L, reason?: Error) => void) {
    this.#cluster = cluster
    this.#cut = cut
    cluster.onChange(node => this.#update(node))
  }

  /** How many connections are in use, or waited for. */
  get size(): number {
    return this.#uses.length + this.#arriving.size
  }

  /** Whether any connection to the node is in use. */
  isUsed(node: Node): boolean {
    return this.#uses.some(use => use.node === node)
  }

  /** The uses of the node's connections by reads that another node can serve as well. */
  readsOn(node: Node): Use<L>[] {
    return this.#uses.filter(use => use.movesOn && use.node === node)
  }

  /** Registers a connection that is about to be used. Call it before a statement is sent. */
  enter(node: Node, lease: L, movesOn: boolean, leavesPrimary?: () => boolean): Use<L> {
    const use = { node, lease, movesOn, leavesPrimary, successor: this.#successors.get(lease), index: this.#uses.length }
    this.#uses.push(use)
    return use
  }

  /** Ends a use of a connection. Call it when the statement has been answered, or the caller has released the connection. */
  leave(use: Use<L>): void {
    if (this.#uses[use.index] !== use) return
    const last = this.#uses.pop()!
    if (last === use) return
    last.index = use.index
    this.#uses[use.index] = last
  }

  /**
   * Waits for a connection to `node`. Resolves to `undefined` when the caller should look for another node:
   *
   * - `node` was the primary, and another server has taken over.
   * - `node` cannot be reached any more, and was not the primary or the caller `leavesPrimary`.
   *
   * Then, and when `signal` aborts, the signal that `acquire` has got aborts. So the request leaves the pool's queue.
   * `given` lets the caller end the wait, too.
   */
  arrival(
    node: Node,
    acquire: (signal: AbortSignal) => Promise<L>,
    signal?: AbortSignal,
    given?: AbortController,
    leavesPrimary?: () => boolean,
  ): Promise<L | undefined> {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted()
      const wait = given ?? new AbortController()
      const abort = () => wait.abort(signal?.reason)
      const giveUp = () => {
        resolve(undefined)
        wait.abort(TURNED_AWAY)
      }
      const end = () => {
        signal?.removeEventListener('abort', abort)
        return this.#arriving.delete(giveUp)
      }
      signal?.addEventListener('abort', abort)
      const acquiring = acquire(wait.signal)
      this.#arriving.set(giveUp, { node, toPrimary: node === this.#cluster.primary, leavesPrimary })
      acquiring.then(
        lease => {
          if (end() && !wait.signal.aborted) return resolve(lease)
          // Too late: the caller has stopped waiting.
          lease.release()
          reject(wait.signal.reason)
        },
        error => {
          end()
          reject(error)
        },
      )
    })
  }

  #update(changed: Node): void {
    const { primary, timeline } = this.#cluster
    if (!changed.health.reachable) this.#endUnreachable(changed)
    if (primary === undefined) {
      this.#endDeposed()
      return
    }

    const isBack = primary.health.reachable && this.#wasLost
    this.#wasLost = !primary.health.reachable
    const isReborn = isBack && primary.incarnation !== this.#incarnation
    if (primary === this.#primary && timeline === this.#timeline && !isReborn) return

    const isFirst = this.#primary === undefined
    this.#primary = primary
    this.#timeline = timeline
    this.#incarnation = primary.incarnation
    if (isFirst) return

    for (const use of this.#uses) if (use.successor === NOT_YET_KNOWN) use.successor = primary.id
    this.#end(use => isReplaced(use, primary, timeline))
    this.#turnAway(({ toPrimary }) => toPrimary)
  }

  /** Rule 1. */
  #endUnreachable(lost: Node): void {
    if (lost !== this.#cluster.primary) {
      this.#end(use => use.movesOn && use.node === lost)
      this.#turnAway(({ node, toPrimary }) => node === lost && !toPrimary)
      return
    }

    // One failed connection attempt does not justify cutting the reads of others.
    if (lost.health.unanswered === 0) return

    // No other server has taken over, so these reads move as after any broken connection.
    for (const { lease } of this.readsOn(lost).filter(use => use.leavesPrimary?.())) this.#cut(lost, lease)
    this.#turnAway(({ node, leavesPrimary }) => node === lost && leavesPrimary?.() === true)
  }

  #endDeposed(): void {
    const { dispute, appointed } = this.#cluster
    const isDeposed = ({ node, lease, movesOn }: Use<L>) =>
      (node === this.#primary || lease.incarnation === this.#incarnation) &&
      lease.writes !== undefined &&
      !movesOn &&
      (dispute !== undefined || lease.incarnation !== node.incarnation)
    this.#end(isDeposed, appointed?.id ?? NOT_YET_KNOWN)
    if (dispute !== undefined) this.#turnAway(({ toPrimary }) => toPrimary)
  }

  #turnAway(isMeant: (arrival: Arrival) => boolean): void {
    for (const [giveUp, arrival] of this.#arriving) {
      if (!isMeant(arrival)) continue
      this.#arriving.delete(giveUp)
      giveUp()
    }
  }

  #end(isOver: (use: Use<L>) => boolean, successor = this.#cluster.primary?.id): void {
    // Cutting one connection may end other uses at once.
    for (const use of [...this.#uses]) {
      if (this.#uses[use.index] !== use) continue
      if (use.successor !== undefined || !isOver(use)) continue
      const { node, lease } = use
      if (lease.writes === undefined || successor === undefined) {
        this.#cut(node, lease)
        continue
      }
      use.successor = successor
      this.#successors.set(lease, successor)
      this.#cut(node, lease, new OutcomeUnknownError(node.id, successor))
    }
  }
}

/** Whether a connection must be cut because another server has taken over from the connection's server. */
function isReplaced({ node, lease, movesOn }: Use<Lease>, primary: Node, timeline: string | undefined): boolean {
  if (node !== primary && movesOn) return !node.health.reachable
  // Addresses do not count: one may lead to another server now, and two may lead to the same one.
  return lease.writes !== undefined && (lease.writes !== timeline || lease.incarnation !== primary.incarnation)
}
