/**
 * The application of a chaos run. It stores keys and values over HTTP, and uses Tidemark like any other application. Every write
 * returns the replaced value, and also stores it in an audit table in the same transaction.
 */
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http'
import { json } from 'node:stream/consumers'
import { LostWriteError, type LostWrites } from '../../src/core/execution/lost-write-error.js'
import { NotServedError } from '../../src/core/routing/not-served-error.js'
import type { PresetName } from '../../src/core/routing/presets.js'
import type { TokenStore } from '../../src/core/session/token-store.js'
import { ConfigurationError } from '../../src/core/support/errors.js'
import type { Guarantee } from '../../src/core/token/history.js'
import {
  NoPrimaryError,
  type PostgresSession,
  postgresTokenStore,
  type Tidemark,
  tidemark,
} from '../../src/engines/postgres/index.js'
import { readYourWrites } from '../../src/http/node.js'
import { READERS, readEventually, writeAll } from './items.js'
import { type Done, type Failed, USER_HEADER, type WorkRequest } from './protocol.js'

/**
 * Deliberate bugs in the application. A run must detect each of them.
 *
 * - `unfenced`: reads have no fence, but claim a guarantee.
 * - `stripped`: the application ignores tokens and users.
 * - `silent`: the application does not pass on reports of lost writes.
 */
export const FLAWS = ['unfenced', 'stripped', 'silent'] as const
export type Flaw = (typeof FLAWS)[number]

export interface ApplicationConfig {
  readonly nodes: readonly { readonly name: string; readonly url: string }[]
  readonly secret: string
  readonly preset: PresetName
  readonly lostWrites: LostWrites
  readonly latestByTable?: boolean
  readonly port: number
  readonly flaw?: Flaw | undefined
}

const OCCUPY = 'SELECT pg_sleep(0.5)'

/** Starts the application. Returns the function that stops it, after it has answered all running requests. */
export async function startApplication(config: ApplicationConfig): Promise<() => Promise<void>> {
  let store: TokenStore | undefined
  const db = await tidemark({
    nodes: config.nodes,
    secret: config.secret,
    preset: config.preset,
    lostWrites: config.lostWrites,
    latestByTable: config.latestByTable ?? false,
    store: query => {
      store = postgresTokenStore()(query)
      return store
    },
    // A write waits for the token store, so that the user's other devices know of it; see `isEverywhere`.
    storeTimeoutMs: 1_000,
    pollIntervalMs: 500,
    pollTimeoutMs: 1_000,
    connectTimeoutMs: 1_500,
    // Without `query_timeout`, a statement on a half-open connection would wait until TCP gives up, long after the deadline.
    pool: { max: 4, query_timeout: 2_000 },
    logger: { warn: () => {} },
  })
  const application = new Application(db, store!, config.flaw)
  const server = createServer((request, response) => application.listen(request, response))
  await new Promise<void>((resolve, reject) => {
    server.once('error', reject).listen(config.port, '127.0.0.1', resolve)
  })
  return async () => {
    await closed(server)
    await db.close()
  }
}

/** Stops the server. Answers running requests first, and closes idle connections at once. */
async function closed(server: Server): Promise<void> {
  const ended = new Promise(resolve => server.close(resolve))
  const closing = setInterval(() => server.closeIdleConnections(), 20)
  await ended
  clearInterval(closing)
}

type Listener = (request: IncomingMessage, response: ServerResponse) => unknown

class Application {
  readonly #db: Tidemark
  readonly #store: TokenStore
  readonly #flaw: Flaw | undefined
  readonly #routes: Readonly<Record<string, Listener>>

  constructor(db: Tidemark, store: TokenStore, flaw: Flaw | undefined) {
    this.#db = db
    this.#store = store
    this.#flaw = flaw
    const user = (request: IncomingMessage) =>
      flaw === 'stripped' ? undefined : (request.headers[USER_HEADER] as string | undefined)
    const fenced = (guarantee: Guarantee) => {
      const inSession = readYourWrites(db, { user, guarantee })
      return inSession((request, response) => this.#answer(request, response, true))
    }
    this.#routes = {
      '/read-your-writes': fenced('read-your-writes'),
      '/monotonic-reads': fenced('monotonic-reads'),
      '/latest': fenced('latest'),
      '/eventual': (request, response) => this.#answer(request, response, false),
      '/occupy/primary': async (_, response) => this.#send(response, 200, await occupied(db.pool.query(OCCUPY))),
      '/occupy/replica': async (_, response) =>
        this.#send(response, 200, await occupied(db.eventual.query(OCCUPY, undefined, { on: 'replica' }))),
      '/status': (_, response) => this.#send(response, 200, db.status()),
    }
  }

  async listen(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const route = this.#routes[request.url ?? '']
    if (this.#flaw === 'stripped') for (const header of ['cookie', 'tidemark-token']) delete request.headers[header]
    try {
      if (route === undefined)
        this.#send(response, 404, { error: `there is no ${request.url}`, certain: true, possiblyLost: false })
      else await route(request, response)
    } catch (error) {
      this.#send(response, 500, { error: String(error), certain: false, possiblyLost: false })
    }
  }

  async #answer(request: IncomingMessage, response: ServerResponse, fenced: boolean): Promise<void> {
    const work = (await json(request)) as WorkRequest
    try {
      const session = fenced ? this.#db.currentSession! : undefined
      const done = work.writes === undefined ? await this.#read(work, session) : await this.#write(work, session)
      this.#send(response, 200, done)
    } catch (error) {
      const possiblyLost = error instanceof LostWriteError && this.#flaw !== 'silent'
      const failed: Failed = { error: describe(error), certain: isCertain(error), possiblyLost }
      this.#send(response, error instanceof LostWriteError ? 409 : 503, failed)
    }
  }

  async #read({ reads = [], way }: WorkRequest, session: PostgresSession | undefined): Promise<Done> {
    if (session === undefined || this.#flaw === 'unfenced') {
      return { reads: await readEventually(this.#db, reads), achieved: session?.guarantee ?? 'eventual' }
    }
    const values = await READERS[way](this.#db, session, reads)
    const { guarantee, possiblyLost } = session.lastOutcome!
    if (this.#flaw === 'silent') return { reads: values, achieved: session.guarantee }
    return { reads: values, achieved: guarantee, possiblyLost }
  }

  async #write({ writes = [], way }: WorkRequest, session: PostgresSession | undefined): Promise<Done> {
    if (session === undefined) throw new ConfigurationError('a write needs a session')
    const replaced = await writeAll(this.#db, session, writes, way)
    return session.user === undefined ? { replaced } : { replaced, everywhere: await this.#isEverywhere(session, session.user) }
  }

  /**
   * Whether the token store has the write, so that the user's other devices know of it.
   *
   * A write succeeds even if the store fails; Tidemark stores its position later. Until then, other routers do not know of the
   * write, and the session does not say so. An application that promises more to its users has to ask the store, as this one
   * does.
   */
  async #isEverywhere(session: PostgresSession, user: string): Promise<boolean> {
    if (session.history.uncertain) return false
    const kept = await this.#store.get(user).catch(() => undefined)
    return kept?.includes(session.history.writes) === true
  }

  #send(response: ServerResponse, status: number, body: unknown): void {
    if (response.headersSent) return
    response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body))
  }
}

async function occupied(query: Promise<unknown>): Promise<{ readonly occupied: boolean }> {
  return query.then(
    () => ({ occupied: true }),
    () => ({ occupied: false }),
  )
}

/**
 * Whether the error proves that nothing was committed: the statement was never sent, or the server refused it. After any other
 * error, such as a broken connection or a missing answer, the write may have been committed.
 */
function isCertain(error: unknown): boolean {
  if (error instanceof NoPrimaryError || error instanceof NotServedError || error instanceof LostWriteError) return true
  return (error as { readonly severity?: unknown } | undefined)?.severity === 'ERROR'
}

function describe(error: unknown): string {
  const { code, message } = error as { readonly code?: unknown; readonly message?: unknown }
  return [code, message]
    .filter(part => part !== undefined)
    .join(': ')
    .slice(0, 200)
}
