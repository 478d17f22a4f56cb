/**
 * Chooses the session in which a login store of express-session runs.
 *
 * **The race.** A store may save or touch a login by reading its row and writing it back. If a lagging replica serves that read,
 * the old login replaces a change or a logout for good. The request's token is not enough, because another request or an
 * administrator may have made the change. So these reads run on the primary, with any method and guarantee.
 */
import { COMMITTED } from '../../modes/strategies/policy-terms.ts'
import type { HttpDatabase, RequestSession } from '../exchange.ts'

export type Done = (error?: unknown) => void

/** The part of express-session's session object that is used here. */
export interface Login {
  readonly id: string
  readonly cookie?: { readonly maxAge?: unknown; readonly originalMaxAge?: unknown }
  touch(): void
  save(done: Done): void
}

/** The part of express-session's store that is used here. `login.save` calls `set` of the request's store. */
export interface LoginStore {
  set(id: string, login: Login, done: Done): void
  touch?(id: string, login: Login, done?: Done): void
}

/** Applications also end a login by giving it a tiny lifetime, such as `maxAge = 1`. */
const ENDING_LIFETIME_MS = 1_000

/** Whether the application has expired the login's cookie. express-session stores that by a touch. */
export function isExpired({ cookie }: Login): boolean {
  // A touch resets `maxAge` to `originalMaxAge`, so a login that merely ran out during the request goes on.
  const lifetimeMs = cookie?.originalMaxAge ?? cookie?.maxAge
  return typeof lifetimeMs === 'number' && lifetimeMs <= ENDING_LIFETIME_MS
}

/**
 * Runs a call of the store as a write of `session`. Only a fork reads from the primary, because the page may go on without waiting
 * for the call. The session gets each write at once, since a store may call back before it writes, or after the headers have left.
 */
export function writeInSession(session: RequestSession, call: (done: Done) => void, done: Done): void {
  const fork = forkOf(session)
  const passOnChanges = fork === session ? undefined : followFork(session, fork)

  let isRunning = true
  const answered: Done = error => {
    if (isRunning) fork.needs.endWriteBack()
    isRunning = false

    passOnChanges?.()
    session.run(() => done(error))
  }

  fork.needs.beginWriteBack()
  fork.run(() => call(answered))
}

/** A custom engine's session may have no fork that can become the current session. It then stands in for one. */
function forkOf(session: RequestSession & { fork?(): Partial<RequestSession> }): RequestSession {
  const fork = session.fork?.()
  return fork?.run === undefined ? session : (fork as RequestSession)
}

/** Gives the fork's changes to `session` after each write, and whenever the returned function is called. */
function followFork(session: RequestSession, fork: RequestSession): () => void {
  let passedOn = fork.history

  function passOnChanges(): void {
    if (fork.history !== passedOn) session.causal.reconcile(fork, passedOn)
    passedOn = fork.history

    session.served.degradeTo(fork.freshness)
    session.lastWrite = fork.lastWrite ?? session.lastWrite
  }

  fork.onWrite(passOnChanges)
  return passOnChanges
}

/** A session for a touch that only extends a login. No read has to see that, so it needs neither a wait nor a position. */
export function sessionForTouch(db: HttpDatabase): RequestSession {
  const session = db.session(undefined, { writePolicy: COMMITTED }) as RequestSession
  session.needs.recordsWrites = false
  // For good, because a store may call back before it has finished.
  session.needs.beginWriteBack()
  return session
}
