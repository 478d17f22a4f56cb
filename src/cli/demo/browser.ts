import { CookieJar } from '../../verify/paths/cookie-jar.ts'

/** The application answered 503: the cluster cannot serve the request now. */
export class UnavailableError extends Error {}

/** A minimal browser for the simulated visitors of the demo. It keeps cookies, and follows the redirect after a form. */
export class Browser {
  readonly #base: string
  readonly #signal: AbortSignal
  readonly #cookies = new CookieJar()

  /** `base`: the beginning of all URLs, to which `get` and `post` add a page's path. */
  constructor(base: string, signal: AbortSignal) {
    this.#base = base
    this.#signal = signal
  }

  get(path: string): Promise<string> {
    return this.#send(this.#base + path, {})
  }

  post(path: string, fields: Readonly<Record<string, string>>): Promise<string> {
    return this.#send(this.#base + path, { method: 'POST', body: new URLSearchParams(fields) })
  }

  /** Returns the page after all redirects. */
  async #send(url: string, request: RequestInit): Promise<string> {
    // The signal does not go to `fetch`, which would keep a listener on it for each request until garbage collection.
    this.#signal.throwIfAborted()
    const response = await this.#cookies.fetch(url, { ...request, redirect: 'manual' })
    const body = await response.text()
    const location = response.headers.get('location')
    if (response.status === 303 && location !== null) return this.#send(new URL(location, url).href, {})
    if (response.status === 503) throw new UnavailableError(`${url} answered 503`)
    if (!response.ok) throw new Error(`${url} answered ${response.status}: ${body.trim()}`)
    return body
  }
}
