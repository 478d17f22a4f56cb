/** Runs a Fetch API handler, such as the dashboard, on Node's own HTTP server. */
import type { IncomingMessage, ServerResponse } from 'node:http'
import { Readable } from 'node:stream'

/**
 * The listener keeps about this many bytes of a request's body, and drops the rest. The dashboard's own limit
 * (`dashboard.ts`) is much lower. So a shortened body is still refused as too long, and never taken for a whole one.
 */
const MAX_BODY_BYTES = 65_536

/**
 * Wraps a Fetch API handler as a listener for Node's HTTP server and for frameworks built on it. With Koa, pass
 * `ctx.req` and `ctx.res`. In the URL that the handler gets, the host is always `localhost`.
 */
export function toNodeListener(
  handler: (request: Request) => Promise<Response>,
): (request: IncomingMessage, response: ServerResponse) => void {
  return (incoming, outgoing) => {
    serve(handler, incoming, outgoing).catch(() => {
      if (outgoing.headersSent) outgoing.destroy()
      else outgoing.writeHead(500, { 'content-type': 'text/plain' }).end('internal error')
    })
  }
}

async function serve(
  handler: (request: Request) => Promise<Response>,
  incoming: IncomingMessage,
  outgoing: ServerResponse,
): Promise<void> {
  const gone = new AbortController()
  outgoing.once('close', () => gone.abort())
  const { method = 'GET' } = incoming
  // The Fetch API does not allow a `Request` with these methods.
  if (['TRACE', 'TRACK', 'CONNECT'].includes(method.toUpperCase())) {
    outgoing.writeHead(405).end()
    return
  }

  const hasBody = method !== 'GET' && method !== 'HEAD'
  const request = new Request(new URL(pathOf(incoming), 'http://localhost'), {
    method,
    headers: headersOf(incoming),
    signal: gone.signal,
    ...(hasBody && { body: await bodyOf(incoming) }),
  })

  const response = await handler(request)
  outgoing.writeHead(response.status, Object.fromEntries(response.headers))
  if (response.body === null || method === 'HEAD') {
    outgoing.end()
    return
  }

  const body = Readable.fromWeb(response.body as import('node:stream/web').ReadableStream)
  outgoing.once('close', () => body.destroy())
  body.on('error', () => outgoing.destroy())
  body.pipe(outgoing)
}

function headersOf({ headers }: IncomingMessage): Headers {
  const all = new Headers()
  for (const [name, value] of Object.entries(headers)) {
    // HTTP/2 has names such as `:path`, which the Fetch API does not allow.
    if (value !== undefined && !name.startsWith(':')) for (const each of [value].flat()) all.append(name, each)
  }
  return all
}

/**
 * The request's whole path. If a handler is mounted under a path, Express cuts that path off `url`, but keeps it in
 * `originalUrl`.
 */
function pathOf(incoming: IncomingMessage & { readonly originalUrl?: string }): string {
  const path = incoming.originalUrl ?? incoming.url ?? '/'
  // A path that begins with two slashes would be taken for the URL of another host.
  return `/${path.replace(/^\/+/, '')}`
}

async function bodyOf(incoming: IncomingMessage & { readonly body?: unknown }): Promise<string | Uint8Array<ArrayBuffer>> {
  // An earlier handler, such as `express.json()`, may already have read the body.
  if (incoming.readableEnded) return typeof incoming.body === 'string' ? incoming.body : JSON.stringify(incoming.body ?? '')
  const chunks: Uint8Array[] = []
  let bytes = 0
  // The body is read to its end, even if it is too long. Stopping early would close the connection before the
  // client gets an answer. Bytes beyond the limit are dropped.
  for await (const chunk of incoming) {
    if (bytes <= MAX_BODY_BYTES) chunks.push(chunk as Uint8Array)
    bytes += (chunk as Uint8Array).length
  }
  return Uint8Array.from(Buffer.concat(chunks))
}
