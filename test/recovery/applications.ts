/** The applications that share the provider's cluster. Each has its own Tidemark, configured as the manual advises. */

import { randomUUID } from 'node:crypto'
import { createPool } from 'mysql2'
import pg from 'pg'
import type { Observed } from '../../src/database/observed.ts'
import { tidemark as onMysql } from '../../src/engines/mysql/index.ts'
import { tidemark as onPostgres, type Tidemark } from '../../src/engines/postgres/index.ts'
import type { Freshness } from '../../src/modes/sessions/state/freshness.ts'
import { openProxy } from '../../src/proxy/open-proxy.ts'
import { DRIVERS, type Row } from '../rules/table/drivers.ts'
import type { Engine } from '../rules/table/servers.ts'
import { Site } from '../rules/table/site.ts'
import { SECRET } from '../support/database.ts'
import { partsOf } from '../support/inside.ts'
import { CHEAP_LOGINS, startPgBouncer } from '../support/pgbouncer.ts'
import { MONITOR, type Provider, type Route } from './provider.ts'

export interface Request {
  readonly method: 'GET' | 'POST'
  /** Several statements run on one checked-out client. */
  readonly statements: readonly string[]
  readonly cookies: Map<string, string>
}

export interface Response {
  /** `undefined` if the request has failed. */
  readonly rows?: readonly Row[]
  readonly error?: unknown
  readonly freshness: Freshness
}

export interface Application {
  readonly name: string
  /** Only a token remembers a write, so only an application with tokens can report its loss. */
  readonly hasTokens: boolean
  /** `undefined` for a plain pool. */
  readonly db: Pick<Observed, 'status' | 'stats'> | undefined
  serve(request: Request): Promise<Response>
  checkedOut(): number
  close(): Promise<void>
}

interface Setup {
  readonly mode: 'sessions' | 'commit wait'
  readonly route: Route
  /** Whether the reader name is listed as `balanced`, as at RDS, or as one server, as at Azure. */
  readonly balanced: boolean
}

const DIRECT: readonly Setup[] = [
  { mode: 'sessions', route: 'directly', balanced: true },
  { mode: 'commit wait', route: 'directly', balanced: false },
]
const POOLED: readonly Setup[] = [
  { mode: 'sessions', route: 'through the provider’s PgBouncer', balanced: false },
  { mode: 'commit wait', route: 'through its own PgBouncer', balanced: false },
]
const PROXIES: readonly Setup[] = [
  { mode: 'sessions', route: 'directly', balanced: true },
  { mode: 'commit wait', route: 'through its own PgBouncer', balanced: false },
]

/** With these, a healthy replica serves even on a busy machine, and a silent server is still noticed soon. */
const POLL_TIMEOUT_MS = 3_000
const COMMIT_WAIT = { guarantee: 'commit-wait', commitWaitMs: 1_000 } as const

/** A function for each application that opens it. */
export function applicationsAt(provider: Provider): (() => Promise<Application>)[] {
  const isPostgres = provider.engine === 'postgres'
  const libraries = isPostgres ? [...DIRECT, ...POOLED] : DIRECT
  const proxies = isPostgres ? PROXIES : []

  return [
    async () => plainPool(provider),
    ...libraries.map(setup => () => library(provider, setup)),
    ...proxies.map(setup => () => proxy(provider, setup)),
  ]
}

/** The control. If it does not recover, the provider is at fault. */
function plainPool(provider: Provider): Application {
  const { writer } = provider.urls('directly')
  const pool = provider.engine === 'mysql' ? createPool(writer) : pgPool(writer)

  return {
    name: 'a plain pool',
    hasTokens: false,
    db: undefined,
    serve: ({ statements }) => respond(run(provider.engine, pool, statements)),
    checkedOut: () => 0,
    close: () => new Promise(resolve => pool.end(() => resolve())),
  }
}

async function library(provider: Provider, setup: Setup): Promise<Application> {
  const { mode, route, balanced } = setup
  const [urls, direct] = [provider.urls(route), provider.urls('directly')]
  const isPooled = route !== 'directly'
  const needsDirectUrl = isPooled && mode === 'commit wait'

  const open = (provider.engine === 'mysql' ? onMysql : onPostgres) as typeof onPostgres
  const db = await open({
    ...optionsOf(provider, setup),
    primary: { name: 'writer', url: urls.writer, ...(needsDirectUrl && { directUrl: direct.writer }) },
    replicas: [{ name: 'reader', url: urls.reader, balanced, ...(needsDirectUrl && { directUrl: direct.reader }) }],
    ...(isPooled && { monitor: MONITOR }),
  })
  db.pool.on('error', () => {})
  // Commit wait needs the middleware too. Without it, reads use `latest`, and some lag sends them all to the primary.
  const site = await Site.open(db, {})

  function serve({ method, statements, cookies }: Request): Promise<Response> {
    const handle = () => respond(run(provider.engine, db.pool, statements), () => db.currentSession?.freshness)
    return site.request(cookies, handle, { method })
  }

  return {
    name: nameOf('the library', setup),
    hasTokens: mode === 'sessions',
    db,
    serve,
    checkedOut: () => checkedOutOf(db),
    async close() {
      await site.close()
      await db.close()
    },
  }
}

/** PgBouncer goes in front of the proxy, which connects directly to the names. */
async function proxy(provider: Provider, setup: Setup): Promise<Application> {
  const { writer, reader } = provider.urls('directly')
  const servers = setup.balanced ? { nodes: [writer], balanced: [reader] } : { nodes: [writer, reader] }
  const running = await openProxy({ ...optionsOf(provider, setup), ...servers, port: 0 })
  const pooler = setup.route === 'directly' ? undefined : await startPgBouncer(running.url, { settings: CHEAP_LOGINS })
  const pool = pgPool((pooler ?? running).url)
  const hasTokens = setup.mode === 'sessions'

  return {
    name: nameOf('the proxy', setup),
    hasTokens,
    db: running.db,
    serve: request => (hasTokens ? serveWithToken(pool, request) : respond(run('postgres', pool, request.statements))),
    checkedOut: () => pool.totalCount - pool.idleCount,
    async close() {
      await pooler?.close()
      await running.close()
      await pool.end()
    },
  }
}

/** Sends the statements of a middleware for the proxy. */
function serveWithToken(pool: pg.Pool, { statements, cookies }: Request): Promise<Response> {
  let freshness: Freshness = 'fresh'
  const onNotice = ({ code }: { code?: string | undefined }) => {
    if (code === '01000') freshness = 'possibly-lost'
  }

  async function send(): Promise<Row[]> {
    const client = (await pool.connect()).on('notice', onNotice)
    try {
      let rows: Row[] = []
      await client.query(`SET tidemark.token = '${cookies.get('token') ?? 'none'}'`)
      for (const statement of statements) rows = (await client.query(statement)).rows

      const shown = await client.query({ text: 'SHOW tidemark.token', rowMode: 'array' })
      cookies.set('token', shown.rows[0]![0])
      client.off('notice', onNotice).release()
      return rows
    } catch (error) {
      client.release(true)
      throw error
    }
  }
  return respond(send(), () => freshness)
}

async function run(engine: Engine, pool: unknown, statements: readonly string[]): Promise<Row[]> {
  const driver = DRIVERS[engine]
  if (statements.length === 1) return driver.query(pool, statements[0]!)

  const client = await driver.checkOut(pool)
  try {
    for (const statement of statements) await client.query(statement)
    return []
  } catch (error) {
    await client.query('ROLLBACK').catch(() => {})
    throw error
  } finally {
    client.release()
  }
}

async function respond(work: Promise<Row[]>, freshness?: () => Freshness | undefined): Promise<Response> {
  const result = await work.then(
    rows => ({ rows }),
    error => ({ error }),
  )
  return { ...result, freshness: freshness?.() ?? 'fresh' }
}

function optionsOf(provider: Provider, { mode }: Setup) {
  return {
    // Databases of the same name would share their statistics.
    name: randomUUID(),
    authority: provider.urls('directly').writer,
    ...(mode === 'sessions' ? { guarantee: 'read-your-writes', secret: SECRET } : COMMIT_WAIT),
    ...(provider.engine === 'postgres' && { waitForCatalog: true }),
    pollTimeoutMs: POLL_TIMEOUT_MS,
    logger: { warn() {} },
  }
}

function nameOf(product: string, { mode, route, balanced }: Setup): string {
  return `${product} with ${mode}${balanced ? ' and a balanced reader' : ''}, ${route}`
}

function pgPool(connectionString: string): pg.Pool {
  const ignore = () => {}
  return new pg.Pool({ connectionString }).on('error', ignore).on('connect', client => client.on('error', ignore))
}

function checkedOutOf(db: Tidemark): number {
  return partsOf(db).core.cluster.nodes.reduce((sum, node) => sum + node.connectionsFor()! - node.freeConnections()!, 0)
}
