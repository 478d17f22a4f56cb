/** Ends a statement that runs on one of the application's connections to a server. */

import type pg from 'pg'
import type { Node } from '../../../../core/node/node.ts'
import type { Clock } from '../../../../core/time/clock.ts'
import { settleWithin } from '../../../../core/time/settle-within.ts'
import { separatePoolOf } from '../../../sql/connections/separate-pools.ts'
import type { PostgresNodeSpec } from '../../config.ts'
import { abandon, type Driver, destroy, processIdOf } from '../../driver/driver.ts'
import { onOwnConnection } from '../../driver/own/own-connection.ts'
import { CONFIRM_MS, requestCancel } from '../../driver/own/request-cancel.ts'
import type { Connections } from '../application/connections.ts'
import type { Lease } from '../application/lease.ts'
import type { MonitorConnection } from './monitor-connection.ts'

const SYNC_WAIT_TIMEOUT_MS = 1_000
/** How long a connection to a pooler stays open for a slow cancel request. */
const POOLED_CANCEL_MS = 5_000
const END_SYNC_WAIT = "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE pid = $1 AND wait_event = 'SyncRep'"

export interface CancellerContext {
  readonly spec: PostgresNodeSpec
  readonly node: Node
  readonly driver: Driver
  readonly clock: Clock
  readonly pool: pg.Pool
  readonly monitor: MonitorConnection
  /** The ordinary connections, and those of separate pools. */
  ofApplication(): readonly Connections[]
  /** Whether the application's connections may have the other side's user, after a change of the server's role. */
  hasAdoptedLogin(): boolean
}

export class Canceller {
  readonly #context: CancellerContext
  /** The cancel requests of {@link terminate} that go through a pooler, by their connection. */
  readonly #cancelling = new WeakMap<object, Promise<void>>()

  constructor(context: CancellerContext) {
    this.#context = context
  }

  /**
   * Asks the server to cancel the running statement. The caller must not give the connection back before this promise
   * settles. The request names a connection, so it could cancel the next user's statement. If this rejects, the request may still
   * arrive, so the connection must be closed.
   */
  async cancel(lease: Lease, confirmMs?: number): Promise<void> {
    const { driver, pool } = this.#context
    if (this.#needsProtocolCancel(lease)) await requestCancel(driver, lease.connection, pool.options, confirmMs)
    else await this.#runWithProcessId(lease, 'SELECT pg_cancel_backend($1)')
  }

  /**
   * Asks the server to end the connection together with the running statement. Closing it here would not be enough:
   * the server notices that only when it has rows to send. Resolves when the caller may {@link cut} it. Never rejects.
   */
  async terminate(lease: Lease): Promise<void> {
    if (!this.#needsProtocolCancel(lease))
      return void this.#runWithProcessId(lease, 'SELECT pg_terminate_backend($1)').catch(() => {})

    const { connection, pooler } = lease
    const cancelling = this.cancel(lease, pooler && POOLED_CANCEL_MS).catch(() => {})
    for (const connections of this.#context.ofApplication()) connections.closeAfter(connection, cancelling)
    if (pooler !== undefined) this.#cancelling.set(connection, cancelling)
    await settleWithin(this.#context.clock, CONFIRM_MS, () => cancelling)
  }

  /** If the commit on this connection waits for standbys, asks the server to stop waiting. The commit stands. */
  async endSyncWait(lease: Lease): Promise<void> {
    const { driver, pool } = this.#context
    // Only the COMMIT can be running here. Cancelling it ends the wait, not the commit.
    if (lease.pooler !== undefined) await requestCancel(driver, lease.connection, pool.options)
    else await this.#runWithProcessId(lease, END_SYNC_WAIT)
  }

  /**
   * Whether a statement must be cancelled by the protocol's own request, not by SQL. Through a pooler the process id
   * of the session is not known. And the monitor's user may not end another user's statement. And a full server
   * may leave the monitor without a connection.
   */
  #needsProtocolCancel({ pooler, connection }: Lease): boolean {
    const { spec, node, monitor, hasAdoptedLogin } = this.#context
    const mayHaveOtherUser = spec.hasMonitorUser || hasAdoptedLogin() || separatePoolOf(connection) !== undefined
    return pooler !== undefined || mayHaveOtherUser || (node.usable && monitor.current === undefined)
  }

  /**
   * Runs `text` on another connection to the same server. `$1` is the process id of the leased connection. Rejects
   * unless the monitor's connection leads to the same server, without a restart in between: elsewhere the id may
   * belong to another connection.
   */
  async #runWithProcessId({ connection, incarnation }: Lease, text: string): Promise<void> {
    const { spec, driver, clock } = this.#context
    const processID = processIdOf(connection)
    const monitor = this.#context.monitor.current
    if (spec.balanced || monitor?.identity.incarnation !== incarnation || processID === undefined) {
      throw new Error('the monitor has no connection to this server')
    }
    const sendSignal = (client: pg.Client) => client.query(text, [processID])
    if (!spec.hasMonitorUser) await sendSignal(monitor.client)
    else await onOwnConnection(driver, spec.clientConfig, SYNC_WAIT_TIMEOUT_MS, clock, sendSignal)
  }

  /**
   * Closes a leased connection. A running statement fails at once, with `reason` if there is one. After {@link terminate}, the
   * socket to a pooler stays open for the cancel request. Otherwise the pooler would drop it, and the statement would go on.
   */
  cut({ connection }: Lease, reason?: Error): void {
    const cancelling = reason === undefined ? this.#cancelling.get(connection) : undefined
    if (cancelling === undefined) {
      destroy(connection, reason)
      return
    }

    abandon(connection)
    void cancelling.then(() => destroy(connection))
  }
}
