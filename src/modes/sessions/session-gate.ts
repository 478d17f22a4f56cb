/**
 * Decides when a session's request may start. Normally that is at once. In three cases the request waits first:
 *
 * - The session's caller floods this process: until it is that caller's turn (`core/fairness/admission.ts`).
 * - The process was idle: until all servers have been asked for their state (`core/topology/watch.ts`).
 * - The session has written in another region: until the write has arrived here, or a time limit ends (`regions/regions.ts`).
 */

import type { EngineNode, Lease } from '../../core/engine/engine.ts'
import type { Admission } from '../../core/fairness/admission.ts'
import type { Purpose } from '../../core/seam/mode.ts'
import { untilAborted } from '../../core/time/until-aborted.ts'
import type { ModeContext } from '../mode-context.ts'
import { PrimaryReplaced } from '../regions/primary-replaced.ts'
import type { Fences } from './fences/fences.ts'
import type { Session } from './session/session.ts'

export class SessionGate {
  readonly #context: ModeContext<Lease, EngineNode>
  readonly #admission: Admission
  readonly #fences: Fences

  constructor(context: ModeContext<Lease, EngineNode>, admission: Admission, fences: Fences) {
    this.#context = context
    this.#admission = admission
    this.#fences = fences
  }

  /** See `Mode.isReady`. */
  isReady(session: Session, purpose: Purpose): boolean {
    const { regions, watched } = this.#context
    if (!this.#admission.admitsAtOnce(session) || watched() !== undefined) return false
    return regions === undefined || purpose === 'eventual-read' || (purpose === 'read' && !regions.mustWait(session))
  }

  /**
   * Runs `work` as soon as the request may start.
   *
   * If an earlier write has not arrived from another region, an error or `session.lastWrite` tells that to a writer, and the
   * outcome to a reader. A read that opts out does not wait for such writes.
   */
  whenReady<T>(session: Session, purpose: Purpose, signal: AbortSignal | undefined, work: () => Promise<T>): Promise<T> {
    const { regions } = this.#context
    const anew = () => this.whenReady(session, purpose, signal, work)
    if (!this.#admission.admitsAtOnce(session)) return this.#admission.admit(session, signal, anew)

    const waiting = this.#context.watched()
    if (waiting !== undefined) return untilAborted(waiting, signal).then(anew)
    if (regions === undefined || purpose === 'eventual-read') return work()

    const mayWrite = purpose === 'write'
    const arriving = regions.before(session, !mayWrite)
    if (mayWrite) session.causal.beforeWrite()

    const again = (error: unknown) => {
      if (error instanceof PrimaryReplaced) return anew()
      throw error
    }

    if (arriving === undefined) return work().catch(again)
    return untilAborted(arriving, signal).then(async goOn => {
      const hasAll = goOn()
      if (mayWrite) await this.#fences.reportLossBeforeWrite(session, hasAll, signal)
      return work().catch(again)
    })
  }

  /**
   * Waits for the session's writes from other regions, before a statement on a connection that the caller has kept. The
   * session may have learned of such writes since it took the connection, or may be another session. Returns `undefined`
   * with one region. With `mayWrite`, it may reject with `LostWriteError` or `NotArrivedError`.
   */
  waitForOtherRegions(session: Session, mayWrite: boolean, signal: AbortSignal | undefined): Promise<void> | undefined {
    return this.#context.regions && this.whenReady(session, mayWrite ? 'write' : 'read', signal, async () => {})
  }
}
