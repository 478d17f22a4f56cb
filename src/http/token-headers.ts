/** Reads the tokens in a request's headers, and writes the headers that give a client a new one. */
import type { Session } from '../core/session/session.js'
import { tokensInBaggage } from './baggage.js'
import { isMark, isOfAnotherUser, isTokenText, listItems, MAX_TOKENS, REPLACES_SUFFIX, readToken, tokenName } from './carrier.js'
import type { TokenCookies } from './cookies.js'
import type { HeaderReader } from './headers.js'
import { isOfAnotherKey, tokensReplacedBy } from './replaced-tokens.js'

/** Everything that the token headers of one response depend on. */
export interface Reply {
  readonly session: Session
  readonly received: Received
  /** The session has become uncertain, because some of the client's tokens were not read. */
  readonly lacksTokens: boolean
  readonly header: string
  readonly cookies: TokenCookies
  readonly overTls: boolean
}

/** The headers that give `token` to the client, and remove the tokens that it replaces. */
export function linesFor(token: string, by: ReturnType<typeof carriersOf>, reply: Reply): readonly Line[] {
  const { session, received, lacksTokens, header, cookies, overTls } = reply
  const lines: Line[] = []
  if (by.cookie) {
    if (!received.cookies.includes(token)) lines.push(['Set-Cookie', cookies.add(token, overTls)])
    for (const old of tokensReplacedBy(session, token, received.cookies)) lines.push(['Set-Cookie', cookies.remove(old, overTls)])
  }
  if (by.header) {
    const old = [...tokensReplacedBy(session, token, received.header), ...(lacksTokens ? received.marks : [])]
    lines.push([header, token], ...replaces(header, old))
  }
  return lines
}

/** The headers for a user who logs out: they remove the user's tokens from the client. Tokens of other users stay. */
export function logoutLines({ session, received, header, cookies, overTls }: Reply): readonly Line[] {
  const own = readToken(session.token())
  // A token must go if it could include a write of the user who logs out. So only tokens that are bound to
  // another user, and those of another database, stay.
  const mustGo = (text: string) => {
    const old = readToken(text)
    return old === undefined || own === undefined || !(isOfAnotherUser(old, own) || isOfAnotherKey(session, old))
  }
  const removed = received.cookies.filter(mustGo).map((old): Line => ['Set-Cookie', cookies.remove(old, overTls)])
  return [...removed, ...replaces(header, received.header.filter(mustGo))]
}

function replaces(header: string, tokens: readonly string[]): readonly Line[] {
  return tokens.length === 0 ? [] : [[header + REPLACES_SUFFIX, tokens.map(tokenName).join(', ')]]
}

/** One header of a response. */
export type Line = readonly [name: string, value: string]

/** The tokens that came with a request. */
interface Received {
  /** The request has the token header, so the response should have it, too. */
  readonly hasTokenHeader: boolean
  readonly cookies: readonly string[]
  readonly header: readonly string[]
  /** All tokens of the request, each once. */
  readonly tokens: readonly string[]
  /** The marks that the client sent instead of tokens that it had to drop. See `UNCERTAIN_PREFIX`. */
  readonly marks: readonly string[]
  /** The client has dropped tokens, or sent more than are read. */
  readonly incomplete: boolean
}

const NO_TOKENS: Received = { hasTokenHeader: false, cookies: [], header: [], tokens: [], marks: [], incomplete: false }

export function readTokens(request: HeaderReader, headerName: string, tokenCookies: TokenCookies): Received {
  const listed = request.get(headerName)
  const baggage = request.get('Baggage')
  const inCookies = tokenCookies.read(request.get('Cookie'))
  // Most requests have one cookie, or none.
  if (listed === null && baggage === null && inCookies.length <= 1) return { ...NO_TOKENS, cookies: inCookies, tokens: inCookies }
  const items = listItems(listed).filter(isTokenText)
  const inHeader = items.filter(item => !isMark(item))
  // If there are too many, the newest count. Browsers and Tidemark's own client send the oldest first.
  const header = inHeader.slice(-MAX_TOKENS)
  const cookies = inCookies.slice(-MAX_TOKENS)
  const marks = items.filter(isMark).slice(-MAX_TOKENS)
  // Baggage comes from another service, not from the client. So tokens beyond the limit do not make the
  // client's tokens incomplete.
  const inBaggage = tokensInBaggage(baggage, headerName).slice(-MAX_TOKENS)
  return {
    hasTokenHeader: listed !== null,
    cookies,
    header,
    tokens: [...new Set([...cookies, ...header, ...inBaggage])],
    marks,
    incomplete: marks.length > 0 || inHeader.length > MAX_TOKENS || inCookies.length > MAX_TOKENS,
  }
}

/** Whether to send new tokens by cookie, by header, or both. */
export function carriersOf(option: 'auto' | 'cookie' | 'header' | 'both', received: Received, status: number) {
  if (option !== 'auto') return { cookie: option !== 'header', header: option !== 'cookie' }
  // `fetch` follows a redirect by itself and does not show its headers to the client's code. A cookie arrives
  // all the same.
  const isRedirect = status >= 300 && status < 400
  return { cookie: !received.hasTokenHeader || isRedirect || received.cookies.length > 0, header: received.hasTokenHeader }
}
