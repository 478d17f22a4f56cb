/**
 * The retry rule for a read that a replica has answered with an error: the primary runs it once more, unless it has timed out,
 * was cancelled, or has delivered rows.
 *
 * No list of codes can tell the replica's errors from the application's. A damaged page, a full disk and a missing library each
 * have their own, and an extension may raise any. So the primary decides: if it fails too, the caller gets the primary's error,
 * and nothing is held against the replica. The price is that an application's own error runs twice, which is safe for a read.
 *
 * While the primary is known to be down, the caller gets the replica's error at once, unless `failoverWaitMs` lets it wait.
 * Otherwise every malformed id would hang for as long as the primary is silent.
 */

import type { Engine } from '../engine/engine.ts'
import { publish } from '../events/events.ts'
import type { OperatorLog } from '../events/operator-log.ts'
import type { Node } from '../node/node.ts'
import { Reroute } from '../routing/reroute.ts'
import { describeError } from '../support/describe-error.ts'

/** Each replica gets one line per error code in this time. */
const LOG_EVERY_MS = 60_000

/** `Engine.isRetryable` is missing from the published types, so they cannot pick it by name. */
export interface RetryRule {
  isRetryable?(error: unknown): boolean
}

export interface ReplicaErrorsContext {
  readonly engine: Pick<Engine, 'rerouteReasonOf'> & RetryRule
  readonly cluster: { readonly name: string }
  readonly log: OperatorLog
}

/** Sends a read to the primary, after an error that may be the replica's own. */
export class PrimaryRetry extends Reroute {
  override readonly isTentative = true
  readonly replica: Node

  constructor(replica: Node, error: unknown) {
    super('needs-primary', error, 'replica-failed')
    this.replica = replica
  }
}

export class ReplicaErrors {
  readonly #context: ReplicaErrorsContext
  readonly #failover: { readonly isOutage: boolean }

  constructor(context: ReplicaErrorsContext, failover: { readonly isOutage: boolean }) {
    this.#context = context
    this.#failover = failover
  }

  /**
   * `undefined`: the error is final, or the engine knows its cause and reroutes the read for that reason. The caller must
   * make sure that no rows were delivered.
   */
  retryFor(error: unknown, node: Node): PrimaryRetry | undefined {
    const { engine } = this.#context
    const isRetried = node.role === 'replica' && engine.isRetryable?.(error) && engine.rerouteReasonOf(error, true) === undefined
    return isRetried && !this.#failover.isOutage ? new PrimaryRetry(node, error) : undefined
  }

  /** Whether a replica has cancelled a read because of replication. Tidemark's own end of a wait for a lock does not count. */
  isConflict(error: unknown): boolean {
    const { engine } = this.#context
    return engine.rerouteReasonOf(error, true) === 'recovery-conflict' && engine.isRetryable?.(error) === true
  }

  /** Call it when the primary has run the read without an error. Only that proves that the error was the replica's. */
  logSuccess({ replica, reason, cause }: PrimaryRetry): void {
    const { cluster, log } = this.#context
    publish('tidemark:reroute', () => ({ db: cluster.name, node: replica.id, reason, cause }))

    log.every(
      LOG_EVERY_MS,
      { kind: 'replica-error', subject: `${replica.id} ${(cause as { readonly code?: unknown }).code}` },
      `${replica.id} failed a read that then succeeded on the primary. Check the replica's log, disk and settings. Error: ${describeError(cause)}`,
    )
  }
}
