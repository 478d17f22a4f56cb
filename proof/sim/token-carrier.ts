/** How a device keeps its tokens: in cookies, like a browser, or in the token set of `withConsistency`, which uses headers. */

import { TokenSet } from '../../src/http/client/token-set.ts'
import { REPLACES_SUFFIX, TOKEN_HEADER } from '../../src/http/protocol/carrier.ts'
import type { HeaderReader, HeaderWriter } from '../../src/http/protocol/headers.ts'

/** The headers of one response. The network may deliver them twice, late, or never. */
export class ResponseHeaders implements HeaderWriter {
  #lines: readonly (readonly [name: string, value: string])[] = []

  set(name: string, value: string): void {
    this.#lines = this.#lines.filter(([each]) => each !== name.toLowerCase())
    this.append(name, value)
  }

  append(name: string, value: string): void {
    this.#lines = [...this.#lines, [name.toLowerCase(), value]]
  }

  all(name: string): readonly string[] {
    const wanted = name.toLowerCase()
    return this.#lines.filter(([each]) => each === wanted).map(([, value]) => value)
  }

  get(name: string): string | null {
    const values = this.all(name)
    return values.length === 0 ? null : values.join(', ')
  }
}

export interface TokenCarrier {
  /** The headers of the next request. `extra`: an additional token, which may be forged. */
  request(extra?: string): HeaderReader
  receive(response: ResponseHeaders): void
}

export function tokenCarrier(kind: 'cookie' | 'header', random: () => number): TokenCarrier {
  return kind === 'cookie' ? new CookieJar() : new HeaderCarrier(random)
}

/** The part of RFC 6265 that cookies of one host need: set and remove cookies, and send the oldest first. */
class CookieJar implements TokenCarrier {
  readonly #cookies = new Map<string, string>()

  request(extra?: string): HeaderReader {
    const pairs = [...this.#cookies].map(([name, value]) => `${name}=${value}`)
    if (extra !== undefined) pairs.push(`tidemark.${extra.slice(-8)}=${extra}`)
    return headers({ cookie: pairs.length === 0 ? null : pairs.join('; ') })
  }

  receive(response: ResponseHeaders): void {
    for (const line of response.all('Set-Cookie')) {
      const [pair = '', ...attributes] = line.split(';')
      const at = pair.indexOf('=')
      const name = pair.slice(0, at)
      if (attributes.some(attribute => attribute.trim() === 'Max-Age=0')) this.#cookies.delete(name)
      else this.#cookies.set(name, pair.slice(at + 1))
    }
  }
}

class HeaderCarrier implements TokenCarrier {
  readonly #tokens: TokenSet

  constructor(random: () => number) {
    this.#tokens = new TokenSet(undefined, TOKEN_HEADER, random)
  }

  request(extra?: string): HeaderReader {
    const listed = [...this.#tokens.all(), ...(extra === undefined ? [] : [extra])]
    // An empty header is sent too: it asks the server to answer with a header.
    return headers({ [TOKEN_HEADER.toLowerCase()]: listed.join(', ') })
  }

  receive(response: ResponseHeaders): void {
    this.#tokens.update(response.get(TOKEN_HEADER), response.get(TOKEN_HEADER + REPLACES_SUFFIX))
  }
}

function headers(values: Readonly<Record<string, string | null>>): HeaderReader {
  return { get: name => values[name.toLowerCase()] ?? null }
}
