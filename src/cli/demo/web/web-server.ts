import { once } from 'node:events'
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { pageFile } from './page-file.ts'
import { send, sendEventStream, sendText } from './respond.ts'

const PUBLISH_MS = 250
const MAX_WATCHERS = 50
/** In this time, the server reports at most one error in the terminal. */
const LOG_EVERY_MS = 5_000

export type Handler = (req: IncomingMessage, res: ServerResponse) => unknown

export interface ListenOptions {
  readonly host: string
  /** 0 takes any free port. */
  readonly port: number
  readonly onError: (message: string, error: unknown) => void
}

export interface WebServerOptions {
  /** Returns the handler for a method and path, such as `GET /feed`. `undefined`: there is no such page. */
  readonly handlerFor: (route: string) => Handler | undefined
  /** The state that a demo's page shows. Open pages get it whenever it has changed. */
  readonly state: () => unknown
  readonly onError: ListenOptions['onError']
}

/** The web server of a demo. It serves the demo's pages, the style sheet, and a stream that keeps open pages up to date. */
export class WebServer {
  readonly #options: WebServerOptions
  readonly #server: Server
  readonly #watchers = new Set<ServerResponse>()
  #publisher: NodeJS.Timeout | undefined
  #published = ''
  #loggedAt = Number.NEGATIVE_INFINITY
  readonly #routes: ReadonlyMap<string, Handler> = new Map<string, Handler>([
    ['GET /style.css', (_, res) => send(res, 200, 'text/css', pageFile('style.css'))],
    ['GET /shared.js', (_, res) => send(res, 200, 'text/javascript', pageFile('shared.js'))],
    ['GET /favicon.ico', (_, res) => res.writeHead(204).end()],
    ['GET /state', (_, res) => this.sendState(res)],
    ['GET /events', (req, res) => this.#watch(req, res)],
  ])

  constructor(options: WebServerOptions) {
    this.#options = options
    this.#server = createServer((req, res) => void this.#handle(req, res))
  }

  /** Rejects if the port is in use or not allowed. */
  async listen(host: string, port: number): Promise<void> {
    this.#server.listen(port, host)
    await once(this.#server, 'listening')
    this.#publisher = setInterval(() => this.#publish(), PUBLISH_MS)
  }

  get url(): string {
    const { address, family, port } = this.#server.address() as AddressInfo
    return `http://${family === 'IPv6' ? `[${address}]` : address}:${port}`
  }

  sendState(res: ServerResponse): void {
    send(res, 200, 'application/json', JSON.stringify(this.#options.state()))
  }

  /** Reports an error in the terminal, but at most one every {@link LOG_EVERY_MS} milliseconds. */
  logError(message: string, error: unknown): void {
    const now = performance.now()
    if (now - this.#loggedAt < LOG_EVERY_MS) return
    this.#loggedAt = now
    this.#options.onError(message, error)
  }

  async close(): Promise<void> {
    clearInterval(this.#publisher)
    const closed = new Promise(resolve => this.#server.close(resolve))
    this.#server.closeAllConnections()
    await closed
  }

  async #handle(req: IncomingMessage, res: ServerResponse): Promise<void> {
    const route = routeOf(req)
    try {
      const handler = this.#routes.get(route) ?? this.#options.handlerFor(route)
      if (req.method === 'POST' && isForeign(req)) sendText(res, 403, 'Requests from other sites are refused.')
      else if (handler === undefined) sendText(res, 404, 'This page does not exist.')
      else await handler(req, res)
    } catch (error) {
      if (res.destroyed) return // The visitor has gone.
      this.logError(`${route} failed`, error)
      if (res.headersSent) res.destroy()
      else sendText(res, 500, 'The request failed. The demo’s terminal has the error.')
    }
  }

  #watch(req: IncomingMessage, res: ServerResponse): void {
    if (this.#watchers.size >= MAX_WATCHERS) {
      sendText(res, 503, 'Too many pages are open.')
      return
    }
    sendEventStream(res)
    res.write(eventOf(JSON.stringify(this.#options.state())))
    this.#watchers.add(res)
    req.on('close', () => this.#watchers.delete(res))
  }

  #publish(): void {
    if (this.#watchers.size === 0) return
    const news = JSON.stringify(this.#options.state())
    if (news === this.#published) return
    this.#published = news
    for (const watcher of this.#watchers) {
      // A slow reader misses this state. The next one is complete again.
      if (!watcher.writableNeedDrain) watcher.write(eventOf(news))
    }
  }
}

/** The method and path of a request, such as `GET /feed`. */
export function routeOf(req: IncomingMessage): string {
  return `${req.method === 'HEAD' ? 'GET' : req.method} ${req.url?.split('?', 1)[0]}`
}

function eventOf(data: string): string {
  return `data: ${data}\n\n`
}

/** Whether a page of another site made the browser send this request. */
function isForeign({ headers }: IncomingMessage): boolean {
  return !['same-origin', 'none', undefined].includes(headers['sec-fetch-site'] as string | undefined)
}
