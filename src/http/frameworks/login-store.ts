/**
 * Chooses the session in which a login store of express-session runs.
 *
 * **The race.** A store may save or touch a login by reading its row and writing it back. If a lagging replica serves that read,
 * the old login replaces a change or a logout for good. The request's token is not enough, because another request or an
 * administrator may have made the change. So these reads run on the primary, with any method and guarantee.
 */
import { COMMITTED } from '../../core/routing/write-policy.js'
import type { HttpDatabase, HttpSession } from '../exchange.js'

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

/** Runs a call of the store as a write of `session`, which reads from the primary until the store calls back. */
export function writeInSession(session: HttpSession, call: (done: Done) => void, done: Done): void {
  let isRunning = true
  const answered: Done = error => {
    if (isRunning) session.needs.endWriteBack()
    isRunning = false
    done(error)
  }

  session.needs.beginWriteBack()
  session.run(() => call(answered))
}

/** A session for a touch that only extends a login. No read has to see that, so it needs neither a wait nor a position. */
export function sessionForTouch(db: HttpDatabase): HttpSession {
  const session = db.session(undefined, { writePolicy: COMMITTED })
  session.needs.recordsWrites = false
  // For good, because a store may call back before it has finished.
  session.needs.beginWriteBack()
  return session
}
