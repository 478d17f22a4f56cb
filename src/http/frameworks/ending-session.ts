/**
 * The session of everything that runs during a response's `end`. No token can cover what express-session and other middleware
 * write there, so it stays out of the request's session. Most responses send no statement there, and never open this session.
 */
import type { ServerResponse } from 'node:http'
import { isTokenless } from '../../core/position/guarantee.ts'
import type { HttpDatabase, RequestSession } from '../exchange.ts'

/** Returns a function that runs work in that session. */
export function endingSession(
  db: HttpDatabase,
  { guarantee, needs }: RequestSession,
  res: ServerResponse,
): RequestSession['run'] {
  let session: RequestSession | undefined
  let mayWriteBack = true

  function open(): RequestSession {
    if (session !== undefined) return session

    // Commit wait delays the response for these writes, so a dry run must know the request.
    session = db.session(undefined, { request: guarantee === 'commit-wait' ? needs.request : undefined }) as RequestSession
    if (mayWriteBack) session.needs.beginWriteBack()
    return session
  }

  // The response's listeners inherit this session. It has no token, so they may use replicas only if they need none.
  if (isTokenless(needs.defaultGuarantee)) {
    res.prependOnceListener('finish', () => {
      mayWriteBack = false
      session?.needs.endWriteBack()
    })
  }

  return work => (db.runLazily === undefined ? open().run(work) : db.runLazily(open, work))
}
