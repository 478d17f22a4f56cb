/** One client of Unleash. A browser keeps its cookies, whereas a client with an API key drops them. */
import { once } from 'node:events'
import { Agent, type IncomingMessage, request } from 'node:http'
import { gunzipSync } from 'node:zlib'

const TIMEOUT_MS = 60_000
/** Closes an idle connection before Node's server would, so that no request races with that. */
const agent = new Agent({ keepAlive: true, timeout: 4_000 })

export interface Call {
  readonly path: string
  readonly method?: 'POST' | 'PATCH'
  readonly body?: unknown
  readonly headers?: Readonly<Record<string, string>>
}

export interface Reply {
  readonly etag: string | undefined
  /** Decodes the body on demand, because the load generator shares the machine with the servers. */
  json<T>(): T
}

interface Cookie {
  readonly pair: string
  readonly expiresAt: number
}

export interface Credentials {
  readonly key?: string
  readonly cookies?: ReadonlyMap<string, Cookie>
}

export class HttpClient {
  readonly cookies: Map<string, Cookie>
  readonly #port: number
  readonly #key: string | undefined

  constructor(port: number, { key, cookies }: Credentials = {}) {
    this.cookies = new Map(cookies)
    this.#port = port
    this.#key = key
  }

  /** Rejects for a status of 400 or more. */
  async send({ path, method, body, headers }: Call): Promise<Reply> {
    const sent = request(`http://127.0.0.1:${this.#port}${path}`, {
      method,
      agent,
      headers: { 'accept-encoding': 'gzip', 'content-type': 'application/json', ...headers, ...this.#credentials() },
      signal: AbortSignal.timeout(TIMEOUT_MS),
    })
    const [response] = (await once(sent.end(JSON.stringify(body)), 'response')) as [IncomingMessage]
    for (const line of response.headers['set-cookie'] ?? []) this.#keepCookie(line)

    const bytes = Buffer.concat(await response.toArray())
    const text = () => String(response.headers['content-encoding'] === 'gzip' ? gunzipSync(bytes) : bytes)
    if (response.statusCode! >= 400) throw new Error(`${sent.method} ${path}: ${response.statusCode} ${text().slice(0, 200)}`)
    return { etag: response.headers.etag, json: () => JSON.parse(text()) }
  }

  #credentials(): Record<string, string> {
    if (this.#key !== undefined) return { authorization: this.#key }
    const valid = [...this.cookies.values()].filter(({ expiresAt }) => expiresAt > Date.now())
    return { cookie: valid.map(({ pair }) => pair).join('; ') }
  }

  #keepCookie(line: string): void {
    const pair = line.split(';')[0]!
    const seconds = Number(/max-age=(-?\d+)/i.exec(line)?.[1] ?? Number.POSITIVE_INFINITY)
    this.cookies.set(pair.split('=')[0]!, { pair, expiresAt: Date.now() + seconds * 1_000 })
  }
}
