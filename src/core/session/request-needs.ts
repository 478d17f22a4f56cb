/**
 * Says what the reads of a request must see, beyond the tokens that it has brought. Every adapter and engine uses it.
 *
 * **A missing token proves nothing.** A lagging replica may serve a session only where old data do no lasting harm. Three
 * kinds of request get a precaution:
 *
 * - `may-write`: Bob's POST reads a row, changes it and writes it back. His token does not cover Ann's earlier change, so
 *   an old read would erase that change for good. His reads go the way of a write.
 * - `outlives-request`: a WebSocket, an event stream or a worker keeps the tokens of its first moment. The user's later
 *   writes are in other requests. Its reads are `latest`.
 * - `no-token`: a client with credentials may have written, and may keep no cookies. Its session is uncertain until the
 *   primary has told its position. The response brings that position as a token.
 *
 * `http/request-facts.ts` takes the facts from HTTP. The getter `tokenless` in `session-guarantee.ts` turns a precaution
 * into `latest`. `read/precautions.ts` keeps a precaution from failing a read.
 */
import type { Precaution } from '../events/primary-reason.js'
import { type Guarantee, isTokenless } from '../token/history.js'

/** What an adapter knows of a request. */
export interface RequestFacts {
  readonly mayWrite: boolean
  /** The request has credentials other than cookies. */
  readonly hasCredentials: boolean
  /** The response has ended, or has become a WebSocket or an event stream. */
  readonly isOver: boolean
}

/** What a request's session knows. */
export interface SessionFacts {
  readonly guarantee: Guarantee
  /** When the application has named the guarantee. `undefined`: it is the database's. */
  readonly chosen: 'in-request' | 'after-request' | undefined
  readonly hasUser: boolean
  /** A valid token has come. With a known user, only that user's token counts. */
  readonly hasToken: boolean
  /** The token store tells the user's position. */
  readonly isStored: boolean
}

/** The precaution for a read that begins now. `undefined`: the session's guarantee is enough. */
export function precautionFor(request: RequestFacts, session: SessionFacts): Precaution | undefined {
  if (isTokenless(session.guarantee)) return undefined
  // A guarantee for the request does not end this rule. Without it, a GraphQL route's subscriptions would miss own writes.
  if (request.isOver && session.chosen !== 'after-request') return 'outlives-request'
  if (request.mayWrite && session.chosen === undefined) return 'may-write'
  return lacksToken(request, session) ? 'no-token' : undefined
}

/** Whether the client may have made writes of which neither a token nor the token store tells. */
export function lacksToken(request: RequestFacts, session: SessionFacts): boolean {
  return (request.hasCredentials || session.hasUser) && !session.hasToken && !session.isStored
}
