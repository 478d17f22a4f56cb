/**
 * Follows the reads of a client that keeps no connection. Each of them takes a connection as a single statement does.
 * But it must run with the client's settings, and the client must be able to cancel it.
 */
import { setImmediate } from 'node:timers/promises'
import type { Node } from '../../../core/node/node.js'
import { Reroute } from '../../../core/routing/reroute.js'
import type { QueryOptions } from '../../sql/query-options.js'
import { type Lease, PooledLease } from '../connections/lease.js'
import type { PostgresNode } from '../connections/postgres-node.js'
import { codeOf, isServerError, QUERY_CANCELED } from '../driver/driver-errors.js'
import type { PlannerSettings } from './planner-settings.js'

/** A symbol, since the options of a read may go to another region as those of an application, and are checked there. */
const READS = Symbol('the reads of a client')

type Options = QueryOptions & { readonly [READS]?: UntiedReads }
type Send<A, R> = (lease: Lease, node: Node, how: A) => Promise<R>

export class UntiedReads {
  settings: PlannerSettings | undefined
  /** With a quorum, one read runs on several servers. */
  readonly #running = new Map<Lease, PostgresNode>()

  /** Marks a statement as one of these reads. */
  mark(options: QueryOptions): Options {
    return { ...options, [READS]: this }
  }

  /** Asks the servers to cancel the running read. Never rejects. */
  async cancel(): Promise<void> {
    const running = [...this.#running]
    // A read gives its connection back a few microtasks before it leaves the list.
    await setImmediate()
    const own = running.filter(([lease]) => this.#running.has(lease))
    await Promise.allSettled(own.map(([lease, target]) => cancelOn(lease, target, false)))
  }

  /** `releases`: `send` would release the lease, also after an error. */
  send<R>(lease: Lease, target: PostgresNode, releases: boolean, send: () => Promise<R>): Promise<R> {
    const refused = (error: unknown): never => {
      if (releases) lease.release(true)
      const isReplicas = lease.writes === undefined && isServerError(error) && codeOf(error) !== QUERY_CANCELED
      throw releases && isReplicas ? new Reroute('busy', error, 'connection-state') : error
    }
    const sent = this.settings === undefined ? send() : this.settings.applyTo(lease).then(send, refused)
    const ended = () => this.#running.delete(lease)
    this.#running.set(lease, target)
    sent.then(ended, ended)
    return sent
  }
}

/** Wraps the function that sends a statement, if that is a read of a client without a connection. */
export function forClient<A, R>(
  options: Options,
  executor: { targetOf(node: Node): PostgresNode },
  send: Send<A, R>,
  releases = true,
): Send<A, R> {
  const reads = options[READS]
  return reads === undefined
    ? send
    : (lease, node, how) => reads.send(lease, executor.targetOf(node), releases, () => send(lease, node, how))
}

/** Ends the statement on a connection. The request may come late, so nobody gets that connection next. */
export async function cancelOn(lease: Lease, target: PostgresNode, terminate: boolean): Promise<void> {
  if (!(lease instanceof PooledLease)) return
  lease.isSpoiled = true
  await (terminate ? target.terminate(lease) : target.cancel(lease))
}
