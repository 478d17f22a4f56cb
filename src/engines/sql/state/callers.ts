/**
 * Says whose state a checkout continues and leaves: that of its HTTP request, or else its session, or else all other work.
 */

import { type IncomingRequest, IncomingRequests } from '../../../core/context/incoming-requests.ts'
import type { Share } from '../../../core/fairness/pool-shares.ts'
import type { Scope } from '../../../modes/scope.ts'
import type { Session } from '../../../modes/sessions/session/session.ts'
import { listenerCall } from '../connections/repeated-set-up.ts'

export interface Caller {
  readonly key: object
  /** State never passes from one of an application's pools to another. */
  readonly pool: Share
  readonly session: Session | undefined
  /** The request with which the state ends. */
  readonly request: IncomingRequest | undefined
  /**
   * Which state may continue. Work that is no request or session may be the jobs of several tenants. A listener that sets up
   * connections would hold one for each of its calls.
   */
  readonly continues: 'all' | 'except-tenant' | 'nothing'
}

/** The same caller, as it would be found now that its request may have ended. */
export const asOfNow = (caller: Caller): Caller =>
  caller.request?.end === undefined ? caller : { ...caller, request: undefined, continues: 'except-tenant' }

export class Callers {
  /** Whether the present context is that of `db.background.run()`, which belongs to no request. */
  isInBackground = (): boolean => false
  readonly #requests = new IncomingRequests()
  readonly #otherWork = {}
  readonly #ignored = new WeakSet<Session>()
  readonly #hasState: (key: object) => boolean

  constructor(hasState: (key: object) => boolean) {
    this.#hasState = hasState
    // Requests count only from the first call on.
    this.#requests.current()
  }

  /** For a session that only carries options. Its statements belong to the work around it. */
  ignore(session: Session): void {
    this.#ignored.add(session)
  }

  /** `undefined` for Tidemark's own work. */
  current(scope: Scope, pool: Share = 'write'): Caller | undefined {
    if (typeof scope === 'object' && scope.quiet) return undefined

    const session = typeof scope === 'object' && !this.#ignored.has(scope) ? scope.root : undefined
    const request = this.isInBackground() ? undefined : this.#requests.current()
    if (request !== undefined && request.end === undefined) return { key: request, pool, session, request, continues: 'all' }

    // A worker that a request has started keeps that request's context for good.
    const isLate = request !== undefined && (session === undefined || this.#hasState(request))
    if (isLate) return { key: request, pool, session, request: undefined, continues: 'except-tenant' }
    if (session !== undefined) return { key: session, pool, session, request: undefined, continues: 'all' }

    const call = listenerCall()
    return { key: call ?? this.#otherWork, pool, session, request: undefined, continues: call ? 'nothing' : 'except-tenant' }
  }

  close(): void {
    this.#requests.close()
  }
}
