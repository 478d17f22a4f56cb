/** Runs a test's code in a real HTTP request, behind the middleware. */
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type IncomingMessage, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import type { Tidemark } from '../../../src/engines/postgres/index.ts'
import { readYourWrites } from '../../../src/http/node.ts'

export interface RequestOptions {
  /** Default GET. */
  readonly method?: string
  readonly headers?: Readonly<Record<string, string>>
}

export type MiddlewareOptions = Parameters<typeof readYourWrites>[1]

export class Site {
  readonly #server: Server
  /** The handler of each request in flight, by its `X-Handler` header. */
  readonly #handlers = new Map<string, () => Promise<unknown>>()

  static async open(db: Tidemark, options: MiddlewareOptions): Promise<Site> {
    const site = new Site(db, options)
    await once(site.#server.listen(0, '127.0.0.1'), 'listening')
    return site
  }

  private constructor(db: Tidemark, options: MiddlewareOptions) {
    const handle = (req: IncomingMessage) => this.#handlers.get(String(req.headers['x-handler']))!()
    this.#server = createServer(readYourWrites(db, options)((req, res) => handle(req).then(() => res.end())))
    // A connection that the server closes while it is idle could fail the next request.
    this.#server.keepAliveTimeout = 0
  }

  /** Settles as `work` does, once the response has arrived and its cookies are in `cookies`. */
  async request<T>(cookies: Map<string, string>, work: () => Promise<T>, options: RequestOptions): Promise<T> {
    const id = randomUUID()
    let result: Promise<T> | undefined
    this.#handlers.set(id, () => {
      result = work()
      return result.catch(() => {})
    })

    const { port } = this.#server.address() as AddressInfo
    const cookie = [...cookies].map(each => each.join('=')).join('; ')
    const headers = { 'x-handler': id, ...(cookie && { cookie }), ...options.headers }
    const response = await fetch(`http://127.0.0.1:${port}/`, { method: options.method ?? 'GET', headers })
    await response.arrayBuffer()
    this.#handlers.delete(id)

    for (const line of response.headers.getSetCookie()) {
      const [, name, value] = /^([^=]+)=([^;]*)/.exec(line)!
      if (/; Max-Age=0\b/i.test(line)) cookies.delete(name!)
      else cookies.set(name!, value!)
    }
    return result!
  }

  async close(): Promise<void> {
    const closed = new Promise(resolve => this.#server.close(resolve))
    this.#server.closeAllConnections()
    await closed
  }
}
