/** A client that keeps its tokens, and sends requests straight to `tokenExchange`. */
import { TokenSet } from '../../src/http/client/token-set.ts'
import { type ExchangeOptions, type HttpDatabase, type HttpSession, tokenExchange } from '../../src/http/exchange.ts'
import { Jar } from './fixtures.ts'

export const PUBLIC = { 'Cache-Control': 'public, max-age=60' }

export interface VisitorOptions {
  /** The client keeps no cookies. */
  readonly byHeader?: boolean
  readonly user?: string
  /** The application names the user by `identify()`, after the middleware. */
  readonly identifiesLater?: boolean
  readonly headers?: Record<string, string>
}

export class Visitor {
  readonly jar = new Jar()
  readonly tokens = new TokenSet(undefined, 'tidemark')
  user: string | undefined
  readonly #options: VisitorOptions

  constructor(options: VisitorOptions = {}) {
    this.#options = options
    this.user = options.user
  }

  open<S extends HttpSession>(db: HttpDatabase<S>, method: string, options: ExchangeOptions = {}) {
    const { byHeader, identifiesLater, headers } = this.#options
    const user = identifiesLater ? undefined : this.user
    const carried = byHeader ? { 'Tidemark-Token': this.tokens.all().join() } : this.jar.headers
    const { session, apply } = tokenExchange(db, options)(new Headers({ ...headers, ...carried }), { method, user })
    if (identifiesLater) void session.identify(this.user)

    const respond = (status: number, own = {}) => {
      const response = new Headers(own)
      apply(response, status)
      this.jar.take({ all: () => response.getSetCookie() })
      this.tokens.update(response.get('Tidemark-Token'), response.get('Tidemark-Token-Replaces'))
      return response
    }
    return { session, respond }
  }
}
