import { isLastingLine } from '../http/fixtures.ts'

/** As much of a browser as the examples need: a cookie jar, and forms that are followed by what they redirect to. */
export class Browser {
  readonly #origins: string[]
  readonly #headers: Readonly<Record<string, string>>
  readonly #cookies = new Map<string, string>()

  /** With several origins each request goes to the next one, as a load balancer would have it. */
  constructor(origins: string | readonly string[], headers: Readonly<Record<string, string>> = {}) {
    this.#origins = [origins].flat()
    this.#headers = headers
  }

  get(path: string): Promise<unknown> {
    return this.#send(path, {})
  }

  /** Sends a form, follows redirects, and returns the final page. */
  async post(path: string, fields: Readonly<Record<string, string>>): Promise<unknown> {
    return this.#send(path, { method: 'POST', body: new URLSearchParams(fields) })
  }

  /** The headers of the next request, with its cookies. */
  get headers(): Readonly<Record<string, string>> {
    const cookie = [...this.#cookies].map(([name, value]) => `${name}=${value}`).join('; ')
    return cookie === '' ? this.#headers : { ...this.#headers, cookie }
  }

  /** The cookies, without Tidemark's lasting ones. */
  get tokenCookies(): readonly string[] {
    return [...this.#cookies].map(pair => pair.join('=')).filter(pair => !isLastingLine(pair))
  }

  /** Sends one request with the cookies, and keeps those of the response. */
  async fetch(url: string, request: RequestInit = {}): Promise<Response> {
    const headers = { ...Object.fromEntries(new Headers(request.headers)), ...this.headers }
    const response = await fetch(url, { ...request, headers, redirect: 'manual' })
    for (const line of response.headers.getSetCookie()) this.keep(line)
    return response
  }

  async #send(path: string, request: RequestInit): Promise<unknown> {
    const origin = this.#origins.shift()!
    this.#origins.push(origin)
    const response = await this.fetch(origin + path, request)
    const location = response.headers.get('location')
    if (response.status === 303 && location !== null) {
      await response.body?.cancel()
      return this.#send(location, {})
    }
    if (!response.ok) throw new Error(`${path} answered ${response.status}: ${await response.text()}`)
    return response.json()
  }

  /** Takes the value of one `Set-Cookie` header. */
  keep(line: string): void {
    const [, name, value, attributes] = /^([^=]+)=([^;]*)(.*)$/.exec(line)!
    if (/;\s*max-age=0(;|$)/i.test(attributes!)) this.#cookies.delete(name!)
    else this.#cookies.set(name!, value!)
  }
}
