/**
 * The entry point `tidemark/fetch`: a `fetch` that carries tokens, for clients without cookies. This file uses
 * no Node module, because browsers load it.
 */
import { ConfigurationError } from '../core/support/errors.ts'
import { HEADER, having } from '../core/support/kinds.ts'
import { checkOptions, type Kinds } from '../core/support/options.ts'
import { TokenSet, type TokenStorage } from './client/token-set.ts'
import { REPLACES_SUFFIX, TOKEN_HEADER } from './protocol/carrier.ts'
import { checkOrigins } from './protocol/origins.ts'

export type { TokenStorage } from './client/token-set.ts'

export interface ConsistencyOptions {
  /**
   * The origins that may get tokens, for example `['https://api.example.com']`. All of them must use the same
   * database. Default: the page's own origin. Required outside of browsers.
   */
  readonly origins?: readonly string[]
  /** The token header's name as configured on the server. Default `Tidemark-Token`. */
  readonly header?: string
  /** Keeps tokens when the page is reloaded, and shares them between tabs. For example `localStorage`. Default: memory only. */
  readonly storage?: TokenStorage
}

const OPTIONS: Kinds<ConsistencyOptions> = {
  origins: { expected: 'a list of URLs', fits: value => Array.isArray(value) },
  header: HEADER,
  storage: having('a storage such as localStorage', 'getItem', 'setItem', 'removeItem', 'key'),
}

type Fetch = typeof globalThis.fetch

/**
 * Returns a `fetch` that carries tokens in a header. A request sees every write whose response arrived before
 * the request was sent, in whatever order the responses arrived. Requests to other origins pass unchanged.
 *
 * ```ts
 * import { withConsistency } from 'tidemark/fetch'
 *
 * const api = withConsistency(fetch, { origins: ['https://api.example.com'] })
 * await api('https://api.example.com/photos', { method: 'POST', body: 'low tide' })
 * await api('https://api.example.com/photos') // has the new photo
 * ```
 *
 * **Redirects.** `fetch` follows a redirect automatically and hides its headers, so a write that responds with a redirect
 * must also set a cookie. Tidemark's middleware does that for you. When a redirect leads to another origin, `fetch` sends the
 * token header there, too, like all headers that a caller has set.
 */
export function withConsistency(fetch: Fetch = globalThis.fetch, options: ConsistencyOptions = {}): Fetch {
  checkOptions('withConsistency()', options, OPTIONS)
  const { location } = globalThis as { readonly location?: { readonly href: string; readonly origin: string } }
  const { origins = location && [location.origin], header = TOKEN_HEADER, storage } = options
  if (origins === undefined) {
    throw new ConfigurationError(
      'withConsistency needs to know where tokens may be sent: set origins, e.g. ["https://api.example.com"]',
    )
  }
  const allowed = checkOrigins(origins, 'withConsistency')
  const held = new TokenSet(storage, header)

  return async (input, init) => {
    const url = new URL(input instanceof Request ? input.url : input, location?.href)
    if (!allowed.has(url.origin)) return fetch(input, init)
    const headers = new Headers(init?.headers ?? (input instanceof Request ? input.headers : undefined))
    // Sent even when empty, because the header asks the server to answer by header.
    headers.set(header, held.all().join(', '))
    const response = await fetch(input, { ...init, headers })
    if (allowed.has(new URL(response.url || url).origin)) {
      held.update(response.headers.get(header), response.headers.get(header + REPLACES_SUFFIX))
    }
    return response
  }
}
