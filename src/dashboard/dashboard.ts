/**
 * A web page that shows what Tidemark does with a database. It is a handler for the Fetch API, so any framework
 * can serve it.
 *
 * **The page has no authentication. Protect it with the authentication of your application.** Visitors can only
 * read. The page has a strict content security policy and no inline script, and it inserts all data as text.
 */

import { checkDatabase } from '../core/support/check-database.ts'
import { CLOCK, number } from '../core/support/kinds.ts'
import { checkOptions } from '../core/support/options.ts'
import { type Clock, systemClock } from '../core/time/clock.ts'
import type { Observed } from '../database/observed.ts'
import type { Explanation } from '../modes/strategies/explain.ts'
import { asset } from './assets.ts'
import { eventStream } from './event-stream.ts'
import { Live } from './live.ts'
import { BUDGET, type ShownBudget } from './shown-budget.ts'

/** What the dashboard needs of a database. */
export interface ShownDatabase extends Observed {
  /** Explains which server a read with this token would go to now. Changes nothing. */
  explain(token: string | undefined, options: { readonly user?: string | undefined }): Explanation
}

export interface DashboardOptions {
  /**
   * An error budget to show with its alerts, from `errorBudget(db)` in `tidemark/observe`. The dashboard does not close it.
   * Default: none.
   */
  readonly budget?: ShownBudget
  /** The maximum number of browsers that have the dashboard open. Further ones get status 503. Default 50. */
  readonly maxClients?: number
  /** The source of time and timers, which tests can replace with a virtual one. Default: the system clock. */
  readonly clock?: Clock
}

export interface Dashboard {
  /** Answers one request. */
  (request: Request): Promise<Response>
  /** Ends the data streams of all open pages, and the collection of data. May be called repeatedly. */
  close(): void
}

const MAX_BODY_BYTES = 16_384

const HEADERS = Object.freeze({
  'content-security-policy':
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
  'x-content-type-options': 'nosniff',
  'referrer-policy': 'no-referrer',
  'cache-control': 'no-cache',
})

/** Creates the dashboard's request handler. You can mount it under any path, because it looks only at the URL's last segment. */
export function dashboard(db: ShownDatabase, options: DashboardOptions = {}): Dashboard {
  checkDatabase('dashboard()', db, 'status')
  checkOptions('dashboard()', options, {
    budget: BUDGET,
    maxClients: number({ min: 0 }),
    clock: CLOCK,
  })
  const { budget, maxClients = 50, clock = systemClock } = options
  const live = new Live(db, clock, budget)
  const streams = new Set<() => void>()
  let closed = false

  async function handle(request: Request): Promise<Response> {
    const { pathname } = new URL(request.url)
    const name = pathname.slice(pathname.lastIndexOf('/') + 1)
    if (name === 'explain') return request.method === 'POST' ? explain(db, request) : notAllowed('POST')
    if (request.method !== 'GET' && request.method !== 'HEAD') return notAllowed('GET')

    if (name === 'events') {
      if (closed || streams.size >= maxClients) return busy(closed ? 'the dashboard is closed' : 'too many pages are open')
      return eventStream(live, streams, HEADERS, request)
    }

    const found = asset(name === '' ? 'index.html' : name)
    if (found !== undefined) {
      const { body, type } = await found
      return new Response(body, { headers: { ...HEADERS, 'content-type': type } })
    }

    // The page's relative URLs need a slash at the end of its own path. The dot matters: without it, a name
    // that contains a colon would be taken for another site's URL.
    return new Response(null, { status: 308, headers: { ...HEADERS, location: `./${name}/` } })
  }

  return Object.assign(handle, {
    close() {
      closed = true
      live.close()
      for (const end of [...streams]) end()
    },
  })
}

async function explain(db: ShownDatabase, request: Request): Promise<Response> {
  const json = (body: unknown, status = 200) => Response.json(body, { status, headers: HEADERS })
  // A form on another site cannot send JSON. This check keeps other sites from sending requests in a visitor's
  // name.
  if (!(request.headers.get('content-type') ?? '').startsWith('application/json')) return json({ error: 'send JSON' }, 415)

  const text = await textOf(request)
  if (text === undefined) return json({ error: 'too long' }, 413)

  let input: { readonly token?: unknown; readonly user?: unknown }
  try {
    input = JSON.parse(text)
  } catch {
    return json({ error: 'not JSON' }, 400)
  }

  if (input === null || typeof input !== 'object') return json({ error: 'send an object' }, 400)
  const { token = '', user = '' } = input
  if (typeof token !== 'string' || typeof user !== 'string') return json({ error: 'token and user must be strings' }, 400)

  return json(db.explain(token === '' ? undefined : token, { user: user === '' ? undefined : user }))
}

/** The request's body. `undefined` if it is longer than `MAX_BODY_BYTES`: then the rest is not read. */
async function textOf({ body }: Request): Promise<string | undefined> {
  const chunks: Uint8Array[] = []
  let bytes = 0
  // Cancelling the body could close the connection before the client has its answer. The server disposes of the rest.
  for await (const chunk of body?.values({ preventCancel: true }) ?? []) {
    bytes += chunk.byteLength
    if (bytes > MAX_BODY_BYTES) return undefined
    chunks.push(chunk)
  }
  return new TextDecoder().decode(Buffer.concat(chunks))
}

function notAllowed(allow: string): Response {
  return new Response('method not allowed', { status: 405, headers: { ...HEADERS, allow } })
}

function busy(why: string): Response {
  return new Response(why, { status: 503, headers: { ...HEADERS, 'retry-after': '10' } })
}
