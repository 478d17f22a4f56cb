/** The HTTP server of a chaos run's application. */
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import { json } from 'node:stream/consumers'
import type { Done, Failed, WorkRequest } from './protocol.ts'

export type Route = (request: IncomingMessage, response: ServerResponse) => unknown

/** Listens. Returns the function that stops the server. That answers running requests first, and closes idle connections at once. */
export async function serve(port: number, routes: Readonly<Record<string, Route>>): Promise<() => Promise<void>> {
  const server = createServer(async (request, response) => {
    const route = routes[request.url ?? '']
    try {
      if (route === undefined) send(response, 404, { error: `there is no ${request.url}`, certain: true, possiblyLost: false })
      else await route(request, response)
    } catch (error) {
      send(response, 500, { error: String(error), certain: false, possiblyLost: false })
    }
  })
  await new Promise<void>((resolve, reject) => {
    server.once('error', reject).listen(port, '127.0.0.1', resolve)
  })
  return async () => {
    const ended = new Promise(resolve => server.close(resolve))
    const closing = setInterval(() => server.closeIdleConnections(), 20)
    await ended
    clearInterval(closing)
  }
}

export function send(response: ServerResponse, status: number, body: unknown): void {
  if (response.headersSent) return
  response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body))
}

/** A route for a device's reads and writes. `classifyError` says what an error means. */
export function workRoute(
  work: (request: WorkRequest) => Promise<Done>,
  classifyError: (error: unknown) => Omit<Failed, 'error'>,
): Route {
  return async (request, response) => {
    const body = (await json(request)) as WorkRequest
    try {
      send(response, 200, await work(body))
    } catch (error) {
      const { code, message } = error as { readonly code?: unknown; readonly message?: unknown }
      const parts = [code, message].filter(part => part !== undefined)
      send(response, 503, { error: parts.join(': ').slice(0, 200), ...classifyError(error) })
    }
  }
}

/** A route that keeps a connection busy, and says whether it did. */
export function occupyRoute(query: () => Promise<unknown>): Route {
  return async (_, response) => {
    const [result] = await Promise.allSettled([query()])
    send(response, 200, { occupied: result.status === 'fulfilled' })
  }
}
