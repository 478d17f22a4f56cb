/** Reads the tokens in a request's headers, and writes the headers that give a client a new one. */
import type { Session } from '../../modes/sessions/session/session.ts'
import { tokensInBaggage } from '../client/baggage.ts'
import type { Cookie, TokenCookies } from '../cookies/cookies.ts'
import { isLasting, LastingCookies } from '../cookies/lasting-cookies.ts'
import { isMark, isTokenText, listItems, MAX_TOKENS, REPLACES_SUFFIX, tokenName } from '../protocol/carrier.ts'
import { applyExpiredNote, EXPIRED_HEADER } from '../protocol/expired-note.ts'
import type { HeaderReader, Line } from '../protocol/headers.ts'
import { tokensEndedBy, tokensReplacedBy } from '../protocol/replaced-tokens.ts'

/** Everything that the token headers of one response depend on. */
export interface Reply {
  readonly session: Session
  readonly received: Received
  /** The session has become uncertain, because some of the client's tokens were not read. */
  readonly lacksTokens: boolean
  readonly header: string
}

/** The token headers that give `token` to the client, and remove the tokens that it replaces. */
export function linesFor(token: string, { session, received, lacksTokens, header }: Reply): readonly Line[] {
  const old = [...tokensReplacedBy(session, token, received.header), ...(lacksTokens ? received.marks : [])]
  return [[header, token], ...replaces(header, old)]
}

/** The token headers for a user who logs out: they remove the user's tokens from the client, and add `token`. */
export function logoutLines(token: string | undefined, { session, received, header }: Reply): readonly Line[] {
  const ended = tokensEndedBy(session, received.header).filter(old => old !== token)
  const removal = replaces(header, ended)
  return token === undefined ? removal : [[header, token], ...removal]
}

function replaces(header: string, tokens: readonly string[]): readonly Line[] {
  return tokens.length === 0 ? [] : [[header + REPLACES_SUFFIX, tokens.map(tokenName).join(', ')]]
}

/** The tokens that came with a request. */
export interface Received {
  /** The request has the token header, so the response should have it, too. */
  readonly hasTokenHeader: boolean
  readonly cookies: readonly string[]
  readonly lasting: LastingCookies
  readonly header: readonly string[]
  /** All tokens of the request, each once. */
  readonly tokens: readonly string[]
  /** The marks that the client sent instead of tokens that it had to drop. See `UNCERTAIN_PREFIX`. */
  readonly marks: readonly string[]
  /** The client has dropped tokens, or sent more than are read. */
  readonly incomplete: boolean
  /** From another service: see `NotedTokens.expiredBefore`. */
  readonly expiredBefore: number
}

const NO_TOKENS: Received = {
  hasTokenHeader: false,
  cookies: [],
  lasting: new LastingCookies([]),
  header: [],
  tokens: [],
  marks: [],
  incomplete: false,
  expiredBefore: 0,
}

export function readTokens(request: HeaderReader, headerName: string, tokenCookies: TokenCookies): Received {
  const listed = request.get(headerName)
  const baggage = request.get('Baggage')
  const ours = tokenCookies.read(request.get('Cookie'))
  const ofCookies = ours.length === 0 ? NO_TOKENS : tokensInCookies(ours)
  if (listed === null && baggage === null) return ofCookies

  const items = listItems(listed).filter(isTokenText)
  const inHeader = items.filter(item => !isMark(item))
  // If there are too many, the newest count. Browsers and Tidemark's own client send the oldest first.
  const { tokens: header, expiredBefore } = applyExpiredNote(inHeader.slice(-MAX_TOKENS), request.get(EXPIRED_HEADER))
  const marks = items.filter(isMark).slice(-MAX_TOKENS)

  // Baggage comes from another service, not from the client. So tokens beyond the limit do not make the
  // client's tokens incomplete.
  const inBaggage = tokensInBaggage(baggage, headerName)
  return {
    ...ofCookies,
    hasTokenHeader: listed !== null,
    header,
    tokens: [...new Set([...ofCookies.tokens, ...header, ...inBaggage.tokens.slice(-MAX_TOKENS)])],
    marks,
    expiredBefore: Math.max(expiredBefore, inBaggage.expiredBefore),
    incomplete: marks.length > 0 || inHeader.length > MAX_TOKENS || ofCookies.incomplete,
  }
}

function tokensInCookies(ours: readonly Cookie[]): Received {
  const all = ours.filter(isTokenCookie).map(({ value }) => value)
  const cookies = all.slice(-MAX_TOKENS)
  const lasting = new LastingCookies(ours)

  const tokens = [...new Set(cookies.concat(lasting.tokens))]
  return { ...NO_TOKENS, cookies, lasting, tokens, incomplete: all.length > MAX_TOKENS }
}

/** The cookie's name must fit its token, so that the content under a name can never change. */
function isTokenCookie(cookie: Cookie): boolean {
  return cookie.name === tokenName(cookie.value) && isTokenText(cookie.value) && !isLasting(cookie)
}

export type Carrier = 'auto' | 'cookie' | 'header' | 'both'

/** Whether to send new tokens by cookie, by header, or both. */
export function carriersOf(option: Carrier, received: Received, status: number) {
  if (option !== 'auto') return { cookie: option !== 'header', header: option !== 'cookie' }
  // `fetch` follows a redirect by itself and does not show its headers to the client's code. A cookie arrives
  // all the same.
  const isRedirect = status >= 300 && status < 400
  const hasCookies = received.cookies.length > 0 || received.lasting.tokens.length > 0
  return { cookie: !received.hasTokenHeader || isRedirect || hasCookies, header: received.hasTokenHeader }
}
