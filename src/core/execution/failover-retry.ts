/**
 * Decides whether one failed request waits for the next primary, and keeps its deadlines across its attempts.
 *
 * **Only a request that has changed nothing may ask:** a statement that was not sent, a read, a bare BEGIN, or a write that
 * a read-only server or a pooler has refused. A write that may have run is never sent again, since it could commit twice.
 *
 * **The request then starts over.** Its old fence was judged by the old primary's timeline. Reusing it would hide a write that
 * the failover has lost.
 *
 * **A broken connection does not prove a failover.** An operator may have ended a runaway query, which must not run again. So
 * a request is retried only if the primary has gone or changed since its attempt began, and `lost-executions.ts` limits how often.
 */

import { untilAborted } from '../time/until-aborted.ts'
import { NotServedError } from '../walk/not-served-error.ts'
import { NoPrimaryError } from './errors.ts'
import type { FailoverWait, PrimaryNeed } from './failover-wait.ts'
import { isLostExecution, LostExecutions } from './lost-executions.ts'

export class FailoverRetry {
  /** A request waits only once for `FailoverWait.confirming`, so that the errors of others cannot starve it. */
  hasAwaitedPoll = false
  readonly #failover: FailoverWait
  readonly #ownLimitMs: number | undefined
  readonly #startedAt: number
  /** `FailoverWait.changes` when the present attempt began. */
  #changes: number
  #firstWaitAt: number | undefined
  #hasRechecked = false
  #lost: LostExecutions | undefined

  /** `ownLimitMs`: a time for this request alone, in place of the budget of the process. */
  constructor(failover: FailoverWait, ownLimitMs?: number) {
    this.#failover = failover
    this.#ownLimitMs = ownLimitMs
    this.#startedAt = failover.context.clock.now()
    this.#changes = failover.changes
  }

  /** How much of the user's connection timeout the earlier attempts and their waits have used. */
  get spentMs(): number {
    return this.#firstWaitAt === undefined ? 0 : this.#failover.context.clock.now() - this.#startedAt
  }

  /** Whether the request has begun to wait, and has not reached its deadline. */
  get hasTimeLeft(): boolean {
    return this.#firstWaitAt !== undefined && this.#failover.context.clock.now() < this.#deadline(this.#firstWaitAt)
  }

  /** Call it once for each failed execution of a read that has no ladder. Returns whether the primary may run it again. */
  mayResendAfter(error: unknown): boolean {
    this.#lost ??= new LostExecutions()
    if (isLostExecution(error, this.#failover.context.engine)) this.#lost.addPrimary()
    return this.#lost.allowsPrimary
  }

  /** Resolves to whether the request should start over after `error`. Like all waits here, it rejects only if `signal` aborts. */
  async afterError(error: unknown, signal: AbortSignal | undefined): Promise<boolean> {
    const { cluster, engine, monitor } = this.#failover.context
    if (signal?.aborted) return false

    // After a restart behind a pooler, only our own check has failed. The next connection is checked anew.
    if (!this.#hasRechecked && engine.rerouteReasonOf(error, false) === 'new-incarnation') {
      this.#hasRechecked = true
      return true
    }
    if (this.#failover.limitMs === 0 || !this.#suggestsFailover(error)) return false

    // A server that shuts down refuses new connections before it ends the old ones.
    if (cluster.primary !== undefined && this.#hasSamePrimary('read')) {
      await untilAborted(monitor.reconnect() ?? monitor.poll(cluster.primary), signal)
    }
    return !this.#hasSamePrimary('read') && this.waitForPrimary('read', signal)
  }

  /** As {@link afterError}, for a write that was refused: see `Sent.isRefused`. */
  async afterRefusal(signal: AbortSignal | undefined): Promise<boolean> {
    if (this.#failover.limitMs === 0) return false

    await untilAborted(this.#failover.confirmReadOnly(), signal)
    return !this.#hasSamePrimary('write') && this.waitForPrimary('write', signal)
  }

  awaitPoll(poll: Promise<void>, signal: AbortSignal | undefined): Promise<void> {
    this.hasAwaitedPoll = true
    this.#firstWaitAt ??= this.#failover.context.clock.now()
    return untilAborted(poll, signal)
  }

  /** As {@link waitForPrimary}, for an unsent request that `FailoverWait.holds`. */
  hold(need: PrimaryNeed, signal: AbortSignal | undefined): Promise<boolean> {
    const waiting = this.waitForPrimary(need, signal)
    void this.#failover.checkLatePrimary()
    return waiting
  }

  /** Resolves to whether there is a primary before the request's time is up. */
  async waitForPrimary(need: PrimaryNeed, signal: AbortSignal | undefined): Promise<boolean> {
    const failover = this.#failover
    const { clock, monitor, watched } = failover.context
    signal?.throwIfAborted()

    this.#firstWaitAt ??= clock.now()
    const leftMs = this.#deadline(this.#firstWaitAt) - clock.now()
    if (leftMs <= 0 || monitor.isStopped) return false

    const timeoutMs = Math.min(leftMs, this.#ownLimitMs ?? failover.allowedMs)
    const hasPrimary = failover.hasPrimaryFor(need) || (await failover.wait(need, timeoutMs, signal))
    // The process may have been frozen during the wait.
    if (hasPrimary) await untilAborted(Promise.resolve(watched()), signal)
    signal?.throwIfAborted()

    this.#changes = failover.changes
    return hasPrimary
  }

  /** The budget alone would not end the wait for a primary that comes and goes. */
  #deadline(firstWaitAt: number): number {
    const { primary, nodes } = this.#failover.context.cluster
    const connectLimitMs = (primary ?? nodes[0])?.waitLimitMs ?? Number.POSITIVE_INFINITY
    return Math.min(firstWaitAt + (this.#ownLimitMs ?? this.#failover.limitMs), this.#startedAt + connectLimitMs)
  }

  #hasSamePrimary(need: PrimaryNeed): boolean {
    return this.#failover.hasPrimaryFor(need) && this.#failover.changes === this.#changes
  }

  #suggestsFailover(error: unknown): boolean {
    const { engine } = this.#failover.context
    const isNotServed = error instanceof NotServedError
    const cause = isNotServed ? error.cause : error
    if (engine.isLoginRefused?.(cause)) return false

    const reason = engine.rerouteReasonOf(cause, false)
    if (error instanceof NoPrimaryError || reason === 'unreachable') return true
    // A healthy primary with a full pool causes these errors, too. It should get no extra polls for that.
    return (isNotServed || reason === 'busy') && !this.#hasSamePrimary('read')
  }
}
