/** The application of a chaos run. It stores keys and values over HTTP, and uses Tidemark like any other application. */
import type { IncomingMessage } from 'node:http'
import { LostWriteError, type LostWrites, NoPrimaryError } from '../../src/core/execution/errors.ts'
import type { Guarantee } from '../../src/core/position/guarantee.ts'
import { ConfigurationError } from '../../src/core/support/errors.ts'
import { NotServedError } from '../../src/core/walk/not-served-error.ts'
import type { PresetName } from '../../src/database/presets.ts'
import { readYourWrites } from '../../src/http/node.ts'
import type { SessionOptions, Tokens } from '../../src/modes/sessions/session/session.ts'
import type { TokenStore } from '../../src/modes/sessions/store/token-store.ts'
import { COMMITTED } from '../../src/modes/strategies/policy-terms.ts'
import { engineOf } from '../../src/verify/engines/index.ts'
import {
  promisePool,
  type ToolDatabase,
  type ToolEngine,
  type ToolSession,
  type VerifiedNode,
} from '../../src/verify/engines/tool-engine.ts'
import { DIALECTS, type Dialect } from './dialects.ts'
import { readAll, readAtOnce, sessionSender, TIMEOUT_MS, writeAll } from './items.ts'
import { type Done, type Failed, USER_HEADER, type WorkRequest } from './protocol.ts'
import { occupyRoute, type Route, send, serve, workRoute } from './serve.ts'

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
  readonly nodes: readonly VerifiedNode[]
  readonly authority?: string | undefined
  readonly secret: string
  readonly preset?: PresetName
  readonly lostWrites: LostWrites
  readonly latestByTable?: boolean
  readonly failoverWaitMs?: number
  readonly port: number
  /** With `--proxy`: the port of this process's proxy, and that of another process's. */
  readonly proxyPorts?: { readonly own: number; readonly other: number } | undefined
  readonly flaw?: Flaw | undefined
}

/** Short time-outs, so that a request ends before its deadline. */
export const TIME_OUTS = { pollIntervalMs: 500, pollTimeoutMs: 1_000, connectTimeoutMs: 1_500 }

/** Only the clients with commit wait make their writes wait. Held writes would hide the faults of the other guarantees. */
export const COMMIT_WAIT_MS = 100

/** Starts the application. Returns the function that stops it, after it has answered all running requests. */
export async function startApplication(config: ApplicationConfig): Promise<() => Promise<void>> {
  const engine = engineOf(config.nodes[0]!.url)
  let store: TokenStore | undefined
  const db = await engine.open({
    ...TIME_OUTS,
    nodes: config.nodes,
    ...(config.authority && { authority: config.authority }),
    secret: config.secret,
    ...(config.preset && { guarantee: 'read-your-writes', preset: config.preset }),
    lostWrites: config.lostWrites,
    failoverWaitMs: config.failoverWaitMs,
    commitWaitMs: COMMIT_WAIT_MS,
    // Only PostgreSQL's log tells which tables a commit has changed.
    ...(config.latestByTable && engine.name === 'postgres' && { latestByTable: true }),
    store: query => {
      store = engine.tokenStore()(query)
      return store
    },
    // A write waits for the token store, so that the user's other devices know of it; see `isEverywhere`.
    storeTimeoutMs: 1_000,
    // Without a time-out, a statement on a half-open connection would wait until TCP gives up, long after the deadline.
    pool: { max: 4, timeoutMs: TIMEOUT_MS, driverOptions: DIALECTS[engine.name].timeOut?.(TIMEOUT_MS) ?? {} },
    logger: { warn: () => {} },
  })
  if (config.authority && !('authority' in db && db.authority)) throw new Error('the engine has ignored the authority')
  const stop = await serve(config.port, new Application(engine, db, store!, config.flaw).routes())
  return async () => {
    await stop()
    await db.close()
  }
}

class Application {
  readonly #engine: ToolEngine
  readonly #dialect: Dialect
  readonly #db: ToolDatabase
  readonly #store: TokenStore
  readonly #flaw: Flaw | undefined

  constructor(engine: ToolEngine, db: ToolDatabase, store: TokenStore, flaw: Flaw | undefined) {
    this.#engine = engine
    this.#dialect = DIALECTS[engine.name]
    this.#db = db
    this.#store = store
    this.#flaw = flaw
  }

  routes(): Record<string, Route> {
    const db = this.#db
    const { occupy } = this.#dialect
    return {
      '/read-your-writes': this.#fenced('read-your-writes'),
      '/monotonic-reads': this.#fenced('monotonic-reads'),
      '/latest': this.#fenced('latest'),
      '/commit-wait': this.#fenced('commit-wait'),
      '/eventual': this.#route(() => undefined),
      '/occupy/primary': occupyRoute(() => promisePool(db).query(occupy)),
      '/occupy/replica': occupyRoute(() => db.eventual.query(occupy, undefined, { on: 'replica' })),
      '/loss': (_, response) => send(response, 200, db.stats().failoverLosses?.last ?? {}),
      '/status': (_, response) => send(response, 200, db.status()),
    }
  }

  #fenced(guarantee: Guarantee): Route {
    const user = (request: IncomingMessage) => request.headers[USER_HEADER] as string | undefined
    const writePolicy = guarantee === 'commit-wait' ? undefined : COMMITTED
    const session = (tokens?: Tokens, options?: SessionOptions) => this.#db.session(tokens, { ...options, writePolicy })
    const route = readYourWrites({ session }, { user, guarantee })(this.#route(() => this.#db.currentSession!))
    return (request, response) => {
      if (this.#flaw === 'stripped')
        for (const header of ['cookie', 'tidemark-token', USER_HEADER]) delete request.headers[header]
      return route(request, response)
    }
  }

  #route(session: () => ToolSession | undefined): Route {
    return workRoute(
      work => (work.writes === undefined ? this.#read(work, session()) : this.#write(work, session())),
      error => this.#classifyError(error),
    )
  }

  async #read({ reads = [], way }: WorkRequest, session: ToolSession | undefined): Promise<Done> {
    const db = this.#db
    if (session === undefined || this.#flaw === 'unfenced') {
      const values = await readAtOnce((sql, keys) => db.eventual.query(sql, keys), this.#dialect, reads)
      return { reads: values, achieved: session?.guarantee ?? 'eventual' }
    }
    const values = await readAll(sessionSender(db, session, way), this.#dialect, reads, way)
    const { guarantee, possiblyLost, node } = session.lastOutcome!
    if (this.#flaw === 'silent') return { reads: values, achieved: session.guarantee }

    // If the primary dies after a user's lookup, the read drops the store's floor and claims less. It is still held to its guarantee.
    const onReplica = isReplica(db, node)
    const lacksFloor = guarantee === 'eventual' && onReplica && session.user !== undefined
    return { reads: values, achieved: lacksFloor ? session.guarantee : guarantee, possiblyLost, onReplica }
  }

  async #write({ writes = [], way }: WorkRequest, session: ToolSession | undefined): Promise<Done> {
    if (session === undefined) throw new ConfigurationError('a write needs a session')
    const replaced = await writeAll(sessionSender(this.#db, session, way), this.#dialect, writes, way)
    // A SELECT of a function that writes is a read, too. So its outcome may be the one that tells of a loss.
    const done = { replaced, possiblyLost: session.lastOutcome?.possiblyLost === true && this.#flaw !== 'silent' }
    return session.user === undefined ? done : { ...done, everywhere: await this.#isEverywhere(session, session.user) }
  }

  /**
   * Whether the token store has the write, so that the user's other devices know of it.
   *
   * A write succeeds even if the store fails; Tidemark stores its position later. Until then, other routers do not know of the
   * write, and the session does not say so. An application that promises more to its users has to ask the store, as this one
   * does.
   */
  async #isEverywhere(session: ToolSession, user: string): Promise<boolean> {
    if (session.history.uncertain) return false
    const kept = await this.#store.get(user).catch(() => undefined)
    return kept?.includes(session.history.writes) === true
  }

  /**
   * It is certain that nothing was committed if the statement was never sent, or the server refused it. After any other error,
   * such as a broken connection or a missing answer, the write may have been committed.
   */
  #classifyError(error: unknown): Omit<Failed, 'error'> {
    const wasNotSent = error instanceof NoPrimaryError || error instanceof NotServedError || error instanceof LostWriteError
    const possiblyLost = error instanceof LostWriteError && this.#flaw !== 'silent'
    return { certain: wasNotSent || this.#engine.isRefusal(error), possiblyLost }
  }
}

function isReplica(db: ToolDatabase, name: string): boolean {
  return db.status().some(({ node, role }) => node === name && role === 'replica')
}
