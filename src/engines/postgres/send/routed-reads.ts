/**
 * Follows the reads of a client that keeps no connection. Each of them takes a connection as a single statement does.
 * But it must run with the client's settings, and the client must be able to cancel it.
 */
import { setImmediate } from 'node:timers/promises'
import type { Node } from '../../../core/node/node.ts'
import { Reroute } from '../../../core/routing/reroute.ts'
import type { StatementOptions } from '../../sql/options/query-options.ts'
import { type Lease, PooledLease } from '../connections/application/lease.ts'
import type { PostgresNode } from '../connections/postgres-node.ts'
import { codeOf } from '../driver/driver-errors.ts'
import type { CarriedSettings } from './settings/carried-settings.ts'

/** A replica may refuse a value that the primary has accepted, such as a new time zone. */
const INVALID_VALUE = '22023'

/** The application's own cancel request waits this long for a slow network. */
const SLOW_CANCEL_MS = 10_000

export interface RoutedReadOptions extends StatementOptions {
  /** Set for a read of a client that keeps no connection. */
  readonly routedReads?: RoutedReads | undefined
}

type Send<A, R> = (lease: Lease, node: Node, how: A) => Promise<R>

export class RoutedReads {
  settings: CarriedSettings | undefined
  /** With a quorum, one read runs on several servers. */
  readonly #running = new Map<Lease, PostgresNode>()

  /** Asks the servers to cancel the running read. Never rejects. */
  async cancel(): Promise<void> {
    const running = [...this.#running]
    // A read gives its connection back a few microtasks before it leaves the list.
    await setImmediate()
    const own = running.filter(([lease]) => this.#running.has(lease))
    await Promise.allSettled(own.map(([lease, target]) => cancelOn(lease, target, false)))
  }

  send<R>(lease: Lease, target: PostgresNode, send: () => Promise<R>): Promise<R> {
    const sent = send()
    const ended = () => this.#running.delete(lease)
    this.#running.set(lease, target)
    sent.then(ended, ended)
    if (this.settings === undefined || lease.writes !== undefined) return sent
    return sent.catch(error => {
      throw codeOf(error) === INVALID_VALUE ? new Reroute('busy', error, 'connection-state') : error
    })
  }
}

/** The statements that make the client's settings, if these are the options of one of its reads. */
export function settingsOf(options: RoutedReadOptions): readonly string[] | undefined {
  const settings = options.routedReads?.settings
  return settings && [settings.forStatement]
}

/** Wraps the function that sends a statement, if that is a read of a client without a connection. */
export function forClient<A, R>(
  options: RoutedReadOptions,
  executor: { targetOf(node: Node): PostgresNode },
  send: Send<A, R>,
): Send<A, R> {
  const reads = options.routedReads
  return reads === undefined
    ? send
    : (lease, node, how) => reads.send(lease, executor.targetOf(node), () => send(lease, node, how))
}

/** Ends the statement on a connection. The request may come late, so nobody gets that connection next. */
export async function cancelOn(lease: Lease, target: PostgresNode, terminate: boolean): Promise<void> {
  if (!(lease instanceof PooledLease)) return
  lease.isSpoiled = true
  await (terminate ? target.terminate(lease) : target.cancel(lease, SLOW_CANCEL_MS))
}
