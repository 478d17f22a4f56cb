/**
 * Says what a read needs. Routing, regions, caches and outcomes go by the one result of {@link readNeeds}.
 *
 * **A missing token proves nothing.** A lagging replica may serve a session only where old data do no lasting harm. Four
 * kinds of request get a precaution:
 *
 * - `may-write`: Bob's POST reads a row, changes it and writes it back. His token does not cover Ann's earlier change, so
 *   an old read would erase that change for good. His reads go the way of a write, as do a login store's.
 * - `outlives-request`: a WebSocket, an event stream or a worker keeps the tokens of its first moment. The user's later
 *   writes are in other requests. Its reads are `latest`.
 * - `no-token`: a client with credentials may have written, and may keep no cookies. Its session is uncertain until the
 *   primary has told its position. The response brings that position as a token.
 * - `late-writes`: a stream, a WebSocket or a burst of the same client may still write. Its reads are `latest`.
 *
 * **Commit wait needs the first two as well.** A commit is visible on the primary, and has released its locks, before it is
 * acknowledged. Code that checks and then writes would miss it on a replica, and save a second copy. Those reads are `latest`.
 *
 * A read *opts in* with the guarantee `read-your-writes`: the application says that it is not written back. It then needs
 * exactly what it would in a GET, so it keeps the session's guarantee and the other three precautions.
 *
 * `http/request/request-facts.ts` takes the facts from HTTP.
 */

import type { Precaution } from '../../../core/events/primary-reason.ts'
import { type Guarantee, isTokenless } from '../../../core/position/guarantee.ts'
import type { ReadFacts, ReadNeeds } from '../../../core/seam/read-needs.ts'

/** What an adapter knows of a request. */
export interface RequestFacts {
  /** The method and the path, for the log. */
  readonly route?: string
  readonly mayWrite: boolean
  /** The request has credentials other than cookies. */
  readonly hasCredentials: boolean
  /** The response has ended, or has become a WebSocket or an event stream. */
  readonly isOver: boolean
  /** The request may write or has requested `latest`, and has read rows that its session's positions may lack. */
  readonly hasReadAhead?: boolean
  /** A read has run on the primary, or has seen as much. `isRequested`: the application has requested `latest`. */
  noteFreshRead?(isRequested: boolean): void
  /** The session has got a position of the primary, which all its later reads need. */
  notePosition?(): void
  /** Called after each read that sets {@link hasReadAhead}. */
  onReadAhead?: ((isRequested: boolean) => void) | undefined
}

/** What a session knows. */
export interface SessionFacts {
  readonly guarantee: Guarantee
  /** When the application has named the guarantee. `undefined`: it is the database's. */
  readonly chosen: 'in-request' | 'after-request' | undefined
  /** See `SessionNeeds.beginWriteBack`. */
  readonly writesBack?: boolean
  readonly hasUser: boolean
  /** A valid token has come. With a known user, only that user's token counts. */
  readonly hasToken: boolean
  /** The token store tells the user's position. */
  readonly isStored: boolean
  /** The session knows of a write, or of one that may have happened. */
  readonly hasWritten: boolean
  /** A response of this client may still be writing: see `History.lateUntil`. */
  readonly hasLateWrites: boolean
}

const OPTED_OUT: ReadNeeds = { guarantee: 'eventual', primary: 'by-ladder', isOptOut: true }

const REQUESTED_LATEST: ReadNeeds = { guarantee: 'latest', primary: 'by-ladder', fallsBack: false, mayLeaveRegion: false }

const NO_FACTS: ReadFacts = Object.freeze({})

export const OPT_IN: ReadFacts = Object.freeze({ guarantee: 'read-your-writes' })

/** Keeps only a read's opt-in, for callers that ask what its session needs and handle its other options themselves. */
export function optInOf(read: ReadFacts | undefined): ReadFacts | undefined {
  return read?.guarantee === OPT_IN.guarantee ? OPT_IN : undefined
}

/** The needs of a read that begins now. `request` is `undefined` for a session that the application has opened itself. */
export function readNeeds(request: RequestFacts | undefined, session: SessionFacts, read = NO_FACTS): ReadNeeds {
  if (read.guarantee === 'eventual') return OPTED_OUT
  if (read.guarantee === 'read-your-writes') {
    const asGet = request && { mayWrite: false, hasCredentials: request.hasCredentials, isOver: request.isOver }
    return readNeeds(asGet, session, { ladder: read.ladder, on: read.on })
  }

  const reason = session.writesBack ? 'may-write' : request && precautionFor(request, session)
  const replacesCommitWait = session.guarantee === 'commit-wait' && reason !== undefined && !session.writesBack
  if (replacesCommitWait) return read.guarantee === undefined ? latestInPlaceOfCommitWait(reason) : REQUESTED_LATEST

  const requested = read.guarantee ?? (session.hasLateWrites ? 'latest' : session.guarantee)
  const isByToken = !isTokenless(requested)
  // The application has not asked for a precaution, so its ladder must not fail the read. By `user`, it has asked.
  const isRequestedByUser = reason === 'no-token' && session.hasUser
  const isImplicit = read.guarantee === undefined && reason !== undefined && !isRequestedByUser
  const isAsWrite = reason === 'may-write' && read.guarantee === undefined && read.ladder === undefined && read.on !== 'replica'
  return {
    guarantee: reason === 'may-write' || reason === 'outlives-request' ? 'latest' : requested,
    reason,
    primary: isAsWrite ? 'only' : isImplicit ? 'last-rung' : 'by-ladder',
    fallsBack: isImplicit && reason === 'no-token' && !request!.mayWrite && !session.hasWritten,
    mayLeaveRegion: isByToken,
  }
}

function latestInPlaceOfCommitWait(reason: Precaution): ReadNeeds {
  return { guarantee: 'latest', reason, primary: 'last-rung', replacesCommitWait: true, fallsBack: false, mayLeaveRegion: false }
}

function precautionFor(request: RequestFacts, session: SessionFacts): Precaution | undefined {
  if (session.guarantee === 'latest') return undefined
  // A guarantee for the request does not end this rule. Without it, a GraphQL route's subscriptions would miss own writes.
  if (request.isOver && session.chosen !== 'after-request') return 'outlives-request'
  if (request.mayWrite && session.chosen === undefined) return 'may-write'
  if (session.guarantee === 'commit-wait') return undefined
  if (session.hasLateWrites) return 'late-writes'
  return (request.hasCredentials || session.hasUser) && !session.hasToken && !session.isStored ? 'no-token' : undefined
}
