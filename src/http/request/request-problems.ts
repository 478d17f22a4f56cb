/**
 * Tells the operator of mistakes that the middleware cannot mend: tokens do not come back, the option `user` names
 * nobody, or `cookie.domain` is missing. It needs no lag, so a dry run shows them.
 *
 * **How a dropped token shows.** A client that returns its token looks different after each write. A client that drops it
 * writes, reads, and still looks the same. Each such round is a point against it.
 *
 * **Why one round proves nothing.** The read may have been under way when the token arrived. And two new visitors behind
 * one address, with the same browser, look the same. But those visitors return their tokens, and each returned token takes
 * back several points.
 */

import { hash } from 'node:crypto'
import { type Events, publish } from '../../core/events/events.ts'
import { isTokenless } from '../../core/position/guarantee.ts'
import { RecentMap } from '../../core/support/recent-map.ts'
import { OPT_IN } from '../../modes/sessions/needs/request-needs.ts'
import type { Session } from '../../modes/sessions/session/session.ts'
import { tokenName } from '../protocol/carrier.ts'
import type { HeaderReader } from '../protocol/headers.ts'
import { describeRequest, type HttpRequestFacts, type RequestLine } from './request-facts.ts'
import { siblingHostWarning } from './sibling-host.ts'

type Problem = Events['tidemark:request-problem']['problem']

const MAX_WRITERS = 10_000
const POINTS_TO_LOG = 3
const MIN_POINTS = -30
const UNNAMED_TO_LOG = 5
/** A line is repeated after this time, for the same problem and user agent. */
const REPEAT_MS = 3_600_000
const MAX_LINES = 200

const WAYS_OUT =
  'Wrap its fetch in withConsistency, or give the middleware the option user and the database a token store, or use commit wait'
const LINES: Readonly<Record<Problem, string>> = {
  'token-not-returned': `has written, and comes back without the new token. Its reads may miss its own writes. ${WAYS_OUT}. Or give this route guarantee: 'latest'`,
  'no-token': `has written, and comes back without a token. It sees its writes, but each request queries the primary. ${WAYS_OUT}`,
  'no-user':
    'has credentials, but the option user has never returned a user. So a second device may miss writes, and a token store has no effect. ' +
    'Mount the middleware after authentication, or call db.currentSession.identify(id) there. Or use withConsistency, or commit wait',
}

export interface WatchedRequest {
  readonly session: Session
  readonly headers: HeaderReader
  readonly facts: HttpRequestFacts
  readonly client: RequestLine
  readonly address: () => string | undefined
  /** From {@link RequestProblems.begin}. */
  readonly number: number
}

/** All clients that looked the same when they wrote. */
interface Writer {
  points: number
  /** A token has left, and no read has followed yet. */
  owesToken: boolean
  /** The last request that had begun when `owesToken` changed. Only later ones count. */
  lastRequest: number
}

export class RequestProblems {
  readonly #writers = new RecentMap<string, Writer>(MAX_WRITERS)
  /** By the name of a token that has not come back yet. */
  readonly #issuedTo = new RecentMap<string, Writer>(MAX_WRITERS)
  readonly #loggedAt = new RecentMap<string, number>(MAX_LINES)
  #requests = 0
  #hasWarnedOfDomain = false
  /** Requests with credentials and without a user. `undefined`: some request has had a user. */
  #unnamed: number | undefined = 0

  /** Returns the request's number. */
  begin(session: Session): number {
    for (const token of session.clientTokens.accepted) {
      const writer = this.#issuedTo.peek(tokenName(token))
      if (writer === undefined) continue
      this.#issuedTo.delete(tokenName(token))
      writer.points = Math.max(MIN_POINTS, writer.points - POINTS_TO_LOG)
      writer.owesToken = false
    }
    return ++this.#requests
  }

  /** The response brings the token of a write. */
  wrote(request: WatchedRequest): void {
    if (!request.session.reliesOnToken) return
    const key = fingerprintOf(request)
    const writer = this.#writers.get(key) ?? { points: 0, owesToken: false, lastRequest: 0 }
    this.#writers.set(key, writer)
    this.#issuedTo.set(tokenName(request.session.clientTokens.forClient()), writer)
    if (writer.owesToken || request.number <= writer.lastRequest) return
    writer.owesToken = true
    writer.lastRequest = this.#requests
  }

  /** The token of a write leaves in a cookie without a domain. Another process may serve the page, so this cannot wait for a miss. */
  setHostCookie({ session, headers, client }: WatchedRequest): void {
    if (this.#hasWarnedOfDomain || !session.reliesOnToken) return
    const warning = siblingHostWarning(headers)
    if (warning === undefined) return

    this.#hasWarnedOfDomain = true
    session.warn(`${describeRequest(client)}: ${warning}`)
  }

  /** The request has not written. It counts only if a read has relied on its tokens. */
  read(request: WatchedRequest): void {
    const { session, number } = request
    if (this.#writers.size === 0 || session.lastOutcome === undefined || !session.reliesOnToken) return
    const { guarantee, reason } = session.needsOf(session.needs.hasOptedIn ? OPT_IN : undefined)
    if (isTokenless(guarantee)) return
    const writer = this.#writers.peek(fingerprintOf(request))
    if (writer?.owesToken !== true || number <= writer.lastRequest) return
    writer.owesToken = false
    writer.lastRequest = this.#requests
    writer.points = Math.min(POINTS_TO_LOG, writer.points + 1)
    if (writer.points === POINTS_TO_LOG) this.#log(reason === 'no-token' ? 'no-token' : 'token-not-returned', request)
  }

  /** The request has passed a middleware with the option `user`. After an error, the credentials may have been wrong. */
  answered(request: WatchedRequest, status: number): void {
    if (request.session.user !== undefined) this.#unnamed = undefined
    if (this.#unnamed === undefined || status >= 300 || !request.facts.hasCredentials || !request.session.reliesOnToken) return
    if (++this.#unnamed >= UNNAMED_TO_LOG) this.#log('no-user', request)
  }

  #log(problem: Problem, { session, headers, client }: WatchedRequest): void {
    publish('tidemark:request-problem', () => ({ db: session.db, problem }))
    const agent = JSON.stringify(headers.get('User-Agent')?.slice(0, 150) ?? '')
    const key = problem === 'no-user' ? problem : problem + agent
    const loggedAt = this.#loggedAt.get(key)
    if (loggedAt !== undefined && performance.now() - loggedAt < REPEAT_MS) return
    this.#loggedAt.set(key, performance.now())
    session.warn(`${describeRequest(client)}: a client with the user agent ${agent} ${LINES[problem]}`)
  }
}

const ofDatabases = new WeakMap<object, RequestProblems>()

/** All mounts of one database share it: a client may write on one route, and read on another. */
export function requestProblemsOf(db: object): RequestProblems {
  if (!ofDatabases.has(db)) ofDatabases.set(db, new RequestProblems())
  return ofDatabases.get(db)!
}

/** The client's tokens. Without any, a hash of whatever tells it from other clients. */
function fingerprintOf({ session, headers, facts, address }: WatchedRequest): string {
  if (session.clientTokens.accepted.length > 0) return session.clientTokens.accepted.map(tokenName).join()
  const person = session.user ?? facts.credentials ?? [address(), headers.get('X-Forwarded-For'), headers.get('Cookie')]
  // A page of the same origin sends `Origin` only with its writes.
  const page = headers.get('Sec-Fetch-Site')?.endsWith('-site') ? headers.get('Origin') : null
  return hash('sha256', `${person}\n${page}\n${headers.get('User-Agent')}`, 'base64')
}
