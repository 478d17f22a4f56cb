/**
 * Takes tokens from a request and sends new ones with its response, for any framework. `carrier.ts` explains
 * why a client holds several tokens.
 *
 * **Example.** A POST writes at LSN 90. Its response sets a cookie with that LSN, and the next GET brings it back.
 *
 * **Read in this order:** this file, `request-facts.ts`, `carrier.ts`, `late-writes.ts`, `lasting-cookies.ts`, then an
 * adapter such as `express.ts`.
 *
 * - **A missing token proves nothing.** One pure function says what a request needs
 *   (`core/session/request-needs.ts`).
 * - **A response with a token is `private`.** `Vary: Cookie` would let all first visits share one copy.
 *   `no-store` would disable the browser's cache. So a response for shared caches gets a token only if it must.
 * - **A changed login is saved before the headers go out** (`http/save-login.ts`).
 * - **Give a function a name before you assign it to a request's property.** V8 creates
 *   `res.writeHead = () => …` in the old generation, where it keeps the whole request alive.
 * - **Between services, a lost answer makes the session uncertain,** like a lost answer to COMMIT.
 */

import { MAX_OFFSET } from '../core/position/position.js'
import type { Session, SessionOptions, Tokens } from '../core/session/session.js'
import { type UserId, userOf } from '../core/session/user-id.js'
import { checkDatabase } from '../core/support/check-database.js'
import { ConfigurationError } from '../core/support/errors.js'
import { ANYTHING, FLAG, GUARANTEE, HEADER, LADDER, number, oneOf, TEXT } from '../core/support/kinds.js'
import { checkOptions, type Kind, type Kinds } from '../core/support/options.js'
import { allWrites, EMPTY_HISTORY, type History, sameHistory } from '../core/token/history.js'
import { burstsOf } from './bursts.js'
import { isCacheable, isForSharedCaches, keepFromSharedCaches } from './cache-control.js'
import { TOKEN_HEADER } from './carrier.js'
import { CookieExchange } from './cookie-exchange.js'
import { type CookieOptions, cookieParts, type SetCookie, TokenCookies } from './cookies.js'
import { credentialFinder } from './credentials.js'
import { afterBody, isStreamed, withMutableHeaders } from './fetch-response.js'
import type { HeaderReader, HeaderWriter } from './headers.js'
import { fallbackCookie } from './lasting-cookies.js'
import { LateWrites } from './late-writes.js'
import { combinedToken } from './replaced-tokens.js'
import { HttpRequestFacts, isEventStream, mayWrite } from './request-facts.js'
import { requestProblemsOf } from './request-problems.js'
import { carriersOf, type Line, linesFor, logoutLines, type Reply, readTokens } from './token-headers.js'

/** A session whose method `run` makes it the current session (`db.currentSession`) while a function runs. */
export interface HttpSession extends Session {
  run<T>(fn: () => T): T
}

/** The part of a database that the HTTP layer needs. */
export interface HttpDatabase<S extends HttpSession = HttpSession> {
  session(tokens?: Tokens, options?: SessionOptions): S
  /** @internal */
  readonly currentSession?: Session | undefined
}

export interface ExchangeOptions extends Pick<SessionOptions, 'ladder'> {
  /**
   * The guarantee of these requests, whatever their method. Default: the database's, but methods other than GET, HEAD and
   * OPTIONS read from the primary, unless the database has commit wait. Name `read-your-writes` only for routes that never write
   * what they have read.
   */
  readonly guarantee?: SessionOptions['guarantee']
  /**
   * The headers that carry credentials. A request with one of them and without a token asks the primary for its position.
   * Default: every header and query parameter whose name looks like a login's, such as `Authorization`, `PRIVATE-TOKEN` or
   * `api_key`. With a list, the query does not count.
   */
  readonly credentials?: readonly string[]
  /**
   * How to send new tokens. They are always read from both cookies and headers. Default `auto`.
   *
   * `auto` answers in the client's own way. If the request has the token header, even an empty one, the
   * response has it, too. If the request has token cookies, or neither, the response sets a cookie.
   */
  readonly carrier?: 'auto' | 'cookie' | 'header' | 'both'
  /** The name of the token header. Each database needs its own. Default `Tidemark-Token`. */
  readonly header?: string
  /** The cookies that carry tokens. */
  readonly cookie?: CookieOptions
  /**
   * How long a handler may go on writing after the headers of its response have left. It holds for streamed responses to
   * methods other than GET, HEAD and OPTIONS. For this time, and 5 seconds more, that client's reads are `latest`. A
   * later write is a line in the log. With 0, every late write is. Milliseconds, default 30 000.
   */
  readonly lateWritesMs?: number
  /** As `lateWritesMs`, for a response that switches to a WebSocket (status 101). Milliseconds, default 86 400 000 (a day). */
  readonly socketWritesMs?: number
}

const DEFAULTS = Object.freeze({ lateWritesMs: 30_000, socketWritesMs: 86_400_000 })
/** No longer than browsers keep a cookie. */
const WINDOW = number({ min: 0, max: 400 * 86_400_000 })

/** What the server knows about the client, apart from the request's headers. */
export interface Client {
  /** The authenticated user. `undefined`, `null` and `''` mean that there is none. */
  readonly user?: UserId
  /** Whether the client is connected by TLS. Default false. */
  readonly overTls?: boolean
  /** The client's address. See `SessionOptions`. */
  readonly address?: SessionOptions['address']
  /** The request's method. All but GET, HEAD and OPTIONS may write, and so read from the primary. Default: one that may write. */
  readonly method?: string | undefined
  /** The request's URL, or its path and query: for credentials, and for lines in the log. Default: none. */
  readonly url?: string | undefined
  /** @internal The response's headers, as far as the handler has set them. */
  readonly response?: HeaderReader
  /** @internal The request has come over the network. So a current session is another client's, whose context has leaked. */
  readonly isFromNetwork?: boolean
}

/** What the caller of {@link Exchange.apply} knows about the response. */
export interface ApplyOptions {
  /** The handler goes on after the headers have left, and may still write: see `lateWritesMs`. Default false. */
  readonly streams?: boolean | undefined
}

export { type UserId, userOf }

const CLIENT: Kinds<Client> = {
  user: ANYTHING,
  overTls: FLAG,
  address: ANYTHING,
  method: TEXT,
  url: TEXT,
  response: ANYTHING,
  isFromNetwork: FLAG,
}
const OPTIONS: Kinds<ExchangeOptions> = {
  carrier: oneOf('auto', 'cookie', 'header', 'both'),
  header: HEADER,
  cookie: ANYTHING,
  guarantee: GUARANTEE,
  credentials: { expected: 'a list of names of HTTP headers', fits: value => Array.isArray(value) && value.every(HEADER.fits) },
  ladder: LADDER,
  lateWritesMs: WINDOW,
  socketWritesMs: WINDOW,
}

/** The session of one request, and the means to send its token to the client. */
export interface Exchange<S extends HttpSession = HttpSession> {
  readonly session: S
  /**
   * Call this when the response's headers are about to be sent. It adds headers if the client needs a new token, and
   * then also keeps the response out of shared caches. The token covers later writes only with `streams`, or with the
   * status 101. Other later writes are a line in the log.
   *
   * Never throws, because the session may have committed. Headers that cannot be changed are a line in the log: use
   * {@link respond} for them.
   */
  apply(headers: HeaderWriter, status?: number, options?: ApplyOptions): void
  /**
   * As {@link apply}, for a `Response` of the Fetch API. Returns the response to send, which is a copy if the headers are
   * immutable, as those of `Response.redirect()`. Finds out by itself whether the body is streamed.
   */
  respond(response: Response): Response
  /**
   * Runs `handler` in the session, and adds the token to its response as {@link respond} does. Rejects with what `handler`
   * throws, since some frameworks redirect in that way:
   *
   * - A thrown `Response` gets the token.
   * - For another thrown object with a `status` of 300 to 399, `setCookie` gets the token's cookies.
   * - In all other cases the token is lost, and a write is a line in the log.
   */
  handle(handler: () => Response | Promise<Response>, setCookie?: SetCookie): Promise<Response>
  /** @internal Adds the headers as they would be now. {@link apply} follows before they leave. */
  draft(headers: HeaderWriter, status: number): void
  /** @internal The names of the cookies and of the header. */
  readonly carriers: readonly string[]
  /** @internal Whether the application has tried to name the user. */
  expectsUser: boolean
  /**
   * Call this when the response has ended or the client has disconnected. The session's later reads are `latest`. It
   * logs a warning if the client has no token for a write.
   */
  finish(): void
}

/**
 * Returns a function that opens the session of a request. Throws {@link ConfigurationError} when the options
 * cannot work.
 *
 * The returned function never throws because of what a client has sent. It waits for nothing and reads a
 * limited number of tokens.
 *
 * ```ts
 * import { tokenExchange } from 'tidemark/http'
 *
 * const open = tokenExchange(db)
 * async function handle(request: Request): Promise<Response> {
 *   const { headers, method, url } = request
 *   const exchange = open(headers, { user: await userOf(request), method, url, overTls: true })
 *   return exchange.handle(() => route(request))
 * }
 * ```
 *
 * Leave `own` out. Tidemark's adapters name their further options there, so that the check of `options` accepts them.
 */
export function tokenExchange<S extends HttpSession>(
  db: HttpDatabase<S>,
  options: ExchangeOptions = {},
  own: Readonly<Record<string, Kind>> = {},
): (request: HeaderReader, client?: Client) => Exchange<S> {
  checkDatabase('the middleware', db, 'session')
  checkOptions<ExchangeOptions>('the middleware', options, { ...OPTIONS, ...own })
  const { carrier = 'auto', header = TOKEN_HEADER, guarantee, ladder } = options
  const { lateWritesMs = DEFAULTS.lateWritesMs, socketWritesMs = DEFAULTS.socketWritesMs } = options
  const cookies = new TokenCookies(options.cookie)
  const carriers = [`cookie ${options.cookie?.name ?? 'tidemark'}`, header.toLowerCase()]
  const credentialsOf = credentialFinder(options.credentials, header)
  const problems = requestProblemsOf(db)
  const isHostOnly = options.cookie?.domain === undefined
  const bursts = burstsOf(db)

  return (request, client = {}) => {
    checkOptions('the client of a request', client, CLIENT)
    const received = readTokens(request, header, cookies)
    const facts = new HttpRequestFacts(request, client, credentialsOf(request, client.url), client.response)
    const { address } = client
    const session = db.session(received.tokens, { user: userOf(client.user), address, guarantee, ladder, request: facts })
    // Some of the client's tokens were not read, so the session may have a write that is not known. It becomes
    // uncertain, but only if at least one token was valid. Otherwise anybody could direct reads to the primary
    // by sending garbage.
    const lacksTokens = received.incomplete && !sameHistory(session.history, EMPTY_HISTORY)
    if (lacksTokens) session.causal.doubt()
    const browser = new CookieExchange({ session, request, received, cookies, bursts, overTls: client.overTls ?? false })
    facts.hasExpiredTokens = browser.hasLapsed && browser.remembered === undefined
    if (browser.hasLapsed) session.merge(browser.remembered ?? fallbackCookie(session.codec).value)
    const { doubts, history: brought } = session.causal
    const reply: Reply = { session, received, lacksTokens, header }
    const late = new LateWrites(session, client)
    const outer = client.isFromNetwork ? undefined : db.currentSession
    if (outer !== undefined) session.nestIn(outer)
    facts.inherit(outer?.needsOf().reason)
    // An inner request needs no token: the outer response carries its writes.
    const watched = outer ? undefined : { session, headers: request, facts, client, number: problems.begin(session) }
    let isCounted = false

    /** Without a new token, the client could miss a write. */
    function mayHaveWritten(): boolean {
      return late.mayHaveWritten || (session.history.uncertain && session.causal.doubts !== doubts)
    }

    function tokenLines(response: HeaderReader, status: number): readonly Line[] {
      // A new reason to be uncertain, such as a write of unknown position, needs a new token even if the session was
      // uncertain before. A concurrent request may make the session certain without knowing of that write.
      const changed = session.changed || session.causal.doubts !== doubts
      if (!changed && received.tokens.length === 0) return []

      const isOwed = changed && (mayHaveWritten() || hasDroppedWrites(brought, session.history))
      const hasNewPosition = changed && (mayHaveWritten() || session.guarantee === 'monotonic-reads')
      const canWait = !isOwed && !hasNewPosition
      if ((!isOwed && isForSharedCaches(response)) || (canWait && isCacheable(request, response))) return []

      const token = changed ? session.clientToken() : combinedToken(session, received.tokens)
      if (token === undefined) return browser.confirm()

      const by = carriersOf(carrier, received, status)
      const inHeader = by.header ? linesFor(token, reply) : []
      // A new token cookie would lapse in its turn, and a rare visitor would never return to the replicas.
      const onlyConfirms = !by.cookie || (browser.hasLapsed && canWait && received.cookies.length <= 1)
      return [...(onlyConfirms ? browser.confirm() : browser.issue(token, !hasNewPosition)), ...inHeader]
    }

    function draft(response: HeaderWriter, status: number): void {
      const lines = session.ended ? [...browser.logOut(), ...logoutLines(reply)] : tokenLines(response, status)
      if (lines.length > 0) keepFromSharedCaches(response)
      for (const [name, value] of lines) response.append(name, value)
    }

    function apply(response: HeaderWriter, status = 200, options?: ApplyOptions): void {
      try {
        const expected = status === 101 ? socketWritesMs : options?.streams && mayWrite(client.method) ? lateWritesMs : 0
        if (expected > 0) late.expect(expected, status === 101 ? 'socketWritesMs' : 'lateWritesMs')
        draft(response, status)
        late.sent()
        if (status === 101 || isEventStream(response.get('Content-Type'))) facts.end()
        if (session.changed) outer?.merge(session)
        if (watched) problems[late.hasWritten ? 'wrote' : 'read'](watched)
        if (watched && late.hasWritten && isHostOnly && carriersOf(carrier, received, status).cookie)
          problems.setHostCookie(watched)
        isCounted = late.hasWritten || session.lastOutcome !== undefined
        if (watched && exchange.expectsUser) problems.answered(watched, status)
      } catch (error) {
        late.refused(error)
      }
    }

    function finish(): void {
      // A streamed page reads after its headers.
      if (watched && !isCounted) problems.read(watched)
      if (browser.hasLapsed && !sameHistory(session.history, brought)) browser.remember()
      facts.end()
      late.closed()
    }

    function respond(response: Response): Response {
      const sent = withMutableHeaders(response)
      apply(sent.headers, sent.status, { streams: mayWrite(client.method) && isStreamed(sent) })
      afterBody(sent, finish)
      return sent
    }

    const exchange: Exchange<S> = {
      session,
      apply,
      respond,
      handle: (handler, setCookie) => handle(exchange, late, handler, carrier === 'header' ? undefined : setCookie),
      draft,
      carriers,
      // Adapters have the option `user`. A caller of this function names the user itself.
      expectsUser: 'user' in ('user' in own ? options : client),
      finish,
    }
    return exchange
  }
}

/** Whether a loss was reported, which the old token would report again. A placeholder that became exact is no loss. */
function hasDroppedWrites(before: History, after: History): boolean {
  const kept = allWrites(after)
  return allWrites(before).entries.some(({ lineage, offset }) => {
    const keptOffset = kept.offsetIn(lineage)
    return keptOffset === undefined || (offset !== MAX_OFFSET && keptOffset < offset)
  })
}

/** See {@link Exchange.handle}. */
async function handle(exchange: Exchange, late: LateWrites, ...[handler, setCookie]: Parameters<Exchange['handle']>) {
  try {
    const response = await exchange.session.run(handler)
    if (exchange.session.storing !== undefined) await exchange.session.storing
    return exchange.respond(response)
  } catch (thrown) {
    await exchange.session.storing
    if (thrown instanceof Response) throw exchange.respond(thrown)
    const status = Number((thrown as { readonly status?: unknown } | null)?.status)
    const append = (name: string, line: string) => name === 'Set-Cookie' && setCookie!(...cookieParts(line))
    if (setCookie !== undefined && status >= 300 && status < 400) exchange.apply({ get: () => null, set() {}, append }, status)
    else late.threw()
    exchange.finish()
    throw thrown
  }
}
