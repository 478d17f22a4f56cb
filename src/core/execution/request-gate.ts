/**
 * Decides when a request may start. Normally that is at once. In three cases the request waits first:
 *
 * - The process was idle: until all servers have been asked for their state (`database/watch.ts`).
 * - The session's caller floods this process: until it is that caller's turn (`fairness/admission.ts`).
 * - The session has written in another region: until the write has arrived here, or a time limit ends (`regions/regions.ts`).
 */

import type { Fences } from '../../modes/sessions/fences/fences.ts'
import type { Session } from '../../modes/sessions/session/session.ts'
import type { Admission } from '../fairness/admission.ts'
import { untilAborted } from '../time/until-aborted.ts'
import type { EngineNode, Lease } from './engine.ts'
import type { ExecutionContext } from './execution-context.ts'
import { PrimaryReplaced } from './primary-replaced.ts'

export class RequestGate<L extends Lease, N extends EngineNode<L>> {
  readonly #context: ExecutionContext<L, N>
  readonly #admission: Admission
  readonly #fences: Fences<L, N>

  constructor(context: ExecutionContext<L, N>, admission: Admission, fences: Fences<L, N>) {
    this.#context = context
    this.#admission = admission
    this.#fences = fences
  }

  /** Whether an admitted request may start at once. It then skips {@link whenReady}, which would need a function for it. */
  isReady(session: Session | undefined, isRead = false): boolean {
    const { regions, watched } = this.#context
    if (watched() !== undefined) return false
    return session === undefined || regions === undefined || (isRead && !regions.mustWait(session))
  }

  /**
   * Runs `work` as soon as the request may start.
   *
   * `mayWrite`: `work` may write. Then an error or `session.lastWrite` tells the caller if an earlier write has not arrived from
   * another region. For a read, the outcome tells.
   */
  whenReady<T>(
    session: Session | undefined,
    signal: AbortSignal | undefined,
    work: () => Promise<T>,
    mayWrite = false,
  ): Promise<T> {
    const { regions } = this.#context
    const anew = () => this.whenReady(session, signal, work, mayWrite)
    if (session !== undefined && !this.#admission.admitsAtOnce(session)) return this.#admission.admit(session, signal, anew)

    const waiting = this.#context.watched()
    if (waiting !== undefined) return untilAborted(waiting, signal).then(anew)

    const arriving = session && regions?.before(session, !mayWrite)
    if (mayWrite) session?.causal.beforeWrite()

    // Only with several regions.
    const again = (error: unknown) => {
      if (error instanceof PrimaryReplaced) return anew()
      throw error
    }

    if (arriving === undefined) return regions === undefined ? work() : work().catch(again)
    return untilAborted(arriving, signal).then(async goOn => {
      const hasAll = goOn()
      if (mayWrite) await this.#fences.reportLossBeforeWrite(session!, hasAll, signal)
      return work().catch(again)
    })
  }

  /**
   * Waits for the session's writes from other regions, before a statement on a connection that the caller has kept. The
   * session may have learned of such writes since it took the connection, or may be another session. Returns `undefined`
   * with one region. With `mayWrite`, it may reject with `LostWriteError` or `NotArrivedError`.
   */
  waitForOtherRegions(session: Session, mayWrite: boolean, signal: AbortSignal | undefined): Promise<void> | undefined {
    return this.#context.regions && this.whenReady(session, signal, async () => {}, mayWrite)
  }
}
