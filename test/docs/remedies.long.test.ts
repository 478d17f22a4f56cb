/**
 * Runs the remedies that the modes' guides list, as docs/sessions.md does, against a paused replica.
 *
 * A *story* pauses the replica, raises a document's version, and returns the version that somebody then reads. A fresh read is
 * guaranteed, so it is asserted at once. A stale read is only possible, since the primary may always serve, so it is awaited.
 *
 * Remedies that need other packages run elsewhere: GraphQL servers and WebSockets in `test/examples/stacks`, schema tools in
 * `test/stacks`, and the proxy's `/health` in `test/proxy/command.long.test.ts`.
 */
import { createServer, type OutgoingHttpHeaders } from 'node:http'
import DataLoader from 'dataloader'
import { sql } from 'drizzle-orm'
import { Cache } from 'drizzle-orm/cache/core'
import { drizzle } from 'drizzle-orm/node-postgres'
import { integer, pgTable } from 'drizzle-orm/pg-core'
import express, { type Express, type Request, type RequestHandler } from 'express'
import pg from 'pg'
import { createClient } from 'redis'
import { CookieJar } from 'tough-cookie'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { postgresTokenStore, type Tidemark, type TidemarkConfig, tidemark } from '../../src/engines/postgres/index.ts'
import { readYourWrites } from '../../src/http/express.ts'
import { withConsistency } from '../../src/http/fetch.ts'
import { openProxy } from '../../src/proxy/open-proxy.ts'
import { redisTokenStore } from '../../src/stores/redis/index.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { parseLsn } from '../../src/testing/postgres/last-record-end.ts'
import { closing, listening, running } from '../http/apps/app.ts'
import { send } from '../http/fixtures.ts'
import { NEVER_STUCK, openWaiting, until } from '../support/database.ts'
import { PATIENCE_MS } from '../support/patience.ts'
import { redisMissing, startRedis } from '../support/redis-server.ts'
import { afterChecks } from '../support/replicas.ts'

const REPLICA = 'replica-1'
const READ = 'SELECT version FROM documents'
const WRITE = 'UPDATE documents SET version = version + 1'
const TOUCH = 'INSERT INTO visits DEFAULT VALUES'
const HINT = '/* tidemark: primary */'
const LATEST = { guarantee: 'latest' } as const
/** The greatest `commitWaitMs`, so that a commit still waits while a story reads. */
const LONG_WAIT_MS = 10_000

type Mode = 'sessions' | 'commit wait' | 'the default' | 'the proxy'
type Story = (site: Site, hasRemedy: boolean) => Promise<number>

/** One process of an application. */
interface Site {
  readonly pool: pg.Pool
  /** Only the library has it. */
  readonly db?: Tidemark
  /** Only the proxy has it: a pool on the workers' URL. */
  readonly workers?: pg.Pool
  close(): Promise<void>
}

let cluster: Cluster
let primary: pg.Pool
/** Writes that may wait until the replica is resumed. */
const pending: Promise<unknown>[] = []

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1 })
  primary = new pg.Pool({ connectionString: cluster.url('primary') }).on('error', () => {})
  await primary.query('CREATE TABLE documents AS SELECT 1 AS version; CREATE TABLE visits ()')
  await cluster.caughtUp()
})
afterAll(async () => {
  await primary?.end()
  await cluster?.close()
})

async function librarySite(config: Partial<TidemarkConfig> = {}): Promise<Site> {
  const db = await openWaiting(cluster, { ...NEVER_STUCK, ...config })
  return { db, pool: db.pool, close: () => db.close() }
}

async function defaultSite(): Promise<Site> {
  const nodes = cluster.nodes.map(name => ({ name, url: cluster.url(name) }))
  const db = await tidemark({ nodes, pollTimeoutMs: PATIENCE_MS, waitForCatalog: true, logger: { warn() {} } })
  return { db, pool: db.pool, close: () => db.close() }
}

async function proxySite(commitWaitMs: number | undefined): Promise<Site> {
  const options = { nodes: cluster.urls, port: 0, pollTimeoutMs: PATIENCE_MS, waitForCatalog: true }
  const proxy = await openProxy({ ...options, guarantee: 'commit-wait', commitWaitMs, logger: { warn() {} } })
  const poolAt = (connectionString: string) => new pg.Pool({ connectionString }).on('error', () => {})
  const [pool, workers] = [poolAt(proxy.url), poolAt(`${proxy.url}?options=-c%20tidemark.guarantee%3Dlatest`)]
  return { pool, workers, close: () => Promise.all([pool.end(), workers.end()]).then(() => proxy.close()) }
}

function openSite(mode: Mode, commitWaitMs?: number, config: Partial<TidemarkConfig> = {}): Promise<Site> {
  if (mode === 'the proxy') return proxySite(commitWaitMs)
  if (mode === 'the default') return defaultSite()
  return librarySite(mode === 'sessions' ? config : { ...config, guarantee: 'commit-wait', commitWaitMs })
}

/** One site for all tests of a `describe`. */
function useSite(mode: Mode, commitWaitMs?: number): () => Site {
  let site: Site
  beforeAll(async () => {
    site = await openSite(mode, commitWaitMs)
  })
  afterAll(() => site?.close())
  return () => site
}

function closedAfterTest(site: Site): Site {
  onTestFinished(() => site.close())
  return site
}

const versionOn = async (pool: pg.Pool | pg.PoolClient, text = READ): Promise<number> => (await pool.query(text)).rows[0].version
const asVisitor = <T>({ db }: Site, work: () => Promise<T>) => (db ? db.session().run(work) : work())
const withLatest = <T>({ db }: Site, work: () => Promise<T>) => db!.withOptions(LATEST, work)
const pause = () => cluster.caughtUp().then(() => cluster.pause(REPLICA))

async function resume(): Promise<void> {
  await cluster.resume(REPLICA)
  await Promise.all(pending.splice(0))
  await cluster.caughtUp()
}

async function isOnReplica(site: Site, text: string): Promise<boolean> {
  const { outcomes } = await afterChecks(() => asVisitor(site, () => site.pool.query(text)))
  return outcomes.some(({ reason }) => reason === undefined)
}

/** Pauses the replica once the site knows its position. Otherwise the primary might serve a story for that reason alone. */
async function pauseFor(site: Site): Promise<void> {
  await until(() => isOnReplica(site, READ), 'the replica serves')
  await pause()
  const [{ lsn }] = (await cluster.query(REPLICA, 'SELECT pg_last_wal_replay_lsn()::text AS lsn')) as [{ lsn: string }]
  const isKnown = async () => {
    await site.db?.wake()
    return site.db?.status().some(({ node, applied }) => node === REPLICA && parseLsn(applied ?? '0/0') >= parseLsn(lsn)) ?? true
  }
  await until(isKnown, 'the site has polled the paused replica')
}

async function isStale(story: Story, site: Site, hasRemedy: boolean): Promise<boolean> {
  const seen = await story(site, hasRemedy).finally(resume)
  expect(seen).toBeGreaterThan(0)
  return seen < (await versionOn(primary))
}

async function expectRemedyPreventsStaleRead(story: Story, site: Site, remedied = site): Promise<void> {
  await until(() => isStale(story, site, false), 'the control reads a stale version')
  expect(await isStale(story, remedied, true), 'the read is stale despite the remedy').toBe(false)
}

/** For stories in which somebody else writes. The reader may miss that write, which shows that the replica has served. */
async function expectRemedyOffloads(story: Story, site: Site, remedied = site): Promise<void> {
  await until(() => isStale(story, remedied, true), 'the replica serves with the remedy')
  expect(await isStale(story, site, false), 'the replica serves without the remedy').toBe(false)
}

const next: RequestHandler = (_req, _res, done) => done()
const middleware = ({ db }: Site, options?: Parameters<typeof readYourWrites>[1]) => (db ? readYourWrites(db, options) : next)
const user = (req: Request) => req.get('x-user')
const ANN = { 'x-user': 'ann' }

function answer(work: () => Promise<unknown>): RequestHandler {
  return async (_req, res) => void res.json(await work())
}

async function serve(app: Express): Promise<string> {
  const server = await listening(createServer(app))
  const { origin, close } = running(server, () => closing(server))
  onTestFinished(close)
  return origin
}

/** Serves `app`, followed by routes that write and read the document. */
function serveDocument({ pool }: Site, app: Express): Promise<string> {
  const [write, read] = [answer(() => versionOn(pool, `${WRITE} RETURNING version`)), answer(() => versionOn(pool))]
  return serve(app.post('/', write).get('/', read))
}

/** A client with its own cookies. `host` only names the site in the request and the jar. */
function browser(origin: string, headers: OutgoingHttpHeaders = {}) {
  const jar = new CookieJar()
  return async (method: string, path = '/', host = 'www.example.com'): Promise<number> => {
    const url = `http://${host}${path}`
    const response = await send(origin, method, path, { ...headers, host, cookie: jar.getCookieStringSync(url) })
    expect(response.status, response.body).toBe(200)
    for (const line of response.all('set-cookie')) jar.setCookieSync(line, url)
    return Number(response.body)
  }
}

/** One client writes, and then one without its cookies sends the request. */
async function afterAnothersWrite(site: Site, app: Express, method = 'GET', path = '/'): Promise<number> {
  const origin = await serveDocument(site, app)
  await pauseFor(site)
  await browser(origin)('POST')
  return browser(origin)(method, path)
}

const lookUp = ({ db, pool }: Site, inBackground: boolean) =>
  inBackground ? db!.background.run(() => versionOn(pool)) : versionOn(pool)

const operation = ({ db, pool }: Site, optsIn: boolean) =>
  optsIn && db ? db.withOptions({ guarantee: 'read-your-writes' }, () => versionOn(pool)) : versionOn(pool)

const graphqlRoute = (site: Site, mode: Mode) =>
  express()
    .use(middleware(site))
    .use('/graphql', mode === 'sessions' ? middleware(site, { guarantee: 'read-your-writes' }) : next)

/** With sessions, each of these needs its remedy. In the other modes, the manual says that they need nothing. */
const STORIES: Readonly<Record<string, (site: Site, hasRemedy: boolean, mode: Mode) => Promise<number>>> = {
  'a webhook, a pushed change, or a client without cookies (latest on the route)'(site, hasRemedy) {
    return afterAnothersWrite(site, express().use(middleware(site), hasRemedy ? middleware(site, LATEST) : next))
  },

  async 'a client without cookies (the token in a header)'(site, hasRemedy) {
    const origin = await serveDocument(site, express().use(middleware(site)))
    const call = hasRemedy ? withConsistency(fetch, { origins: [origin] }) : fetch
    await pauseFor(site)
    await (await call(origin, { method: 'POST' })).text()
    return Number(await (await call(origin)).text())
  },

  async 'subdomains (a cookie domain)'(site, hasRemedy) {
    const options = hasRemedy ? { cookie: { domain: 'example.com' } } : {}
    const call = browser(await serveDocument(site, express().use(middleware(site, options))))
    await pauseFor(site)
    await call('POST', '/', 'api.example.com')
    return call('GET', '/', 'www.example.com')
  },

  'a mutation on a route that names its guarantee (setGuarantee)'(site, hasRemedy, mode) {
    const execute = answer(() => {
      if (hasRemedy) site.db?.currentSession?.setGuarantee('latest')
      return versionOn(site.pool)
    })
    return afterAnothersWrite(site, graphqlRoute(site, mode).post('/graphql', execute), 'POST', '/graphql')
  },

  'a GraphQL mutation beside a query (only the query opts in)'(site, hasRemedy) {
    const execute = answer(async () => {
      const [, ofMutation] = await Promise.all([operation(site, true), operation(site, !hasRemedy)])
      return ofMutation
    })
    return afterAnothersWrite(site, express().use(middleware(site)).post('/graphql', execute), 'POST', '/graphql')
  },

  'a revoked login (a lookup before the middleware)'(site, hasRemedy) {
    const app = express()
    const authenticate = answer(() => versionOn(site.pool))
    if (hasRemedy) app.get('/', authenticate)
    return afterAnothersWrite(site, app.use(middleware(site)))
  },

  'a revoked login (db.background.run)'(site, hasRemedy) {
    const authenticate = answer(() => lookUp(site, hasRemedy))
    return afterAnothersWrite(site, express().use(middleware(site)).get('/', authenticate))
  },

  'a revoked login (db.background.pool)'(site, hasRemedy) {
    const authenticate = answer(() => versionOn(hasRemedy ? site.db!.background.pool : site.pool))
    return afterAnothersWrite(site, express().use(middleware(site)).get('/', authenticate))
  },

  async 'a rendering server (forward the cookies)'(site, hasRemedy) {
    const api = await serveDocument(site, express().use(middleware(site)))
    const renderer = express().use(async (req, res) => {
      const response = await send(api, req.method, '/', hasRemedy ? { cookie: req.get('cookie') ?? '' } : {})
      if (hasRemedy) res.set('Set-Cookie', response.all('set-cookie'))
      res.send(response.body)
    })
    const call = browser(await serve(renderer))
    await pauseFor(site)
    await call('POST')
    return call('GET')
  },

  'a GET that saves what it has read (latest on the route)'(site, hasRemedy) {
    const callback = answer(() => versionOn(site.pool).finally(() => site.pool.query(TOUCH)))
    const app = express().use(middleware(site))
    if (hasRemedy) app.use('/oauth/callback', middleware(site, LATEST))
    return afterAnothersWrite(site, app.get('/oauth/callback', callback), 'GET', '/oauth/callback')
  },
}

const onAnotherDevice: Story = async site => {
  const origin = await serveDocument(site, express().use(middleware(site, { user })))
  const [laptop, phone] = [browser(origin, ANN), browser(origin, ANN)]
  // The laptop's own token lets replicas serve it.
  await laptop('POST')
  await laptop('GET')
  await pauseFor(site)
  await phone('POST')
  return laptop('GET')
}

describe('with sessions', () => {
  const site = useSite('sessions')

  test.each(Object.entries(STORIES))('%s', (_, story) =>
    expectRemedyPreventsStaleRead((each, hasRemedy) => story(each, hasRemedy, 'sessions'), site()),
  )

  test('a POST that only reads is offloaded by a second middleware', () =>
    expectRemedyOffloads((each, hasRemedy) => {
      const app = hasRemedy ? graphqlRoute(each, 'sessions') : express().use(middleware(each))
      const query = answer(() => versionOn(each.pool))
      return afterAnothersWrite(each, app.post('/graphql', query), 'POST', '/graphql')
    }, site()))

  test.each(['rarely', 'in the background'])('a GET is offloaded if it writes %s', how =>
    expectRemedyOffloads(async (each, hasRemedy) => {
      let pages = 0
      const touch = () => each.pool.query(TOUCH)
      const remedy = () => (how === 'rarely' ? ++pages === 1 && touch() : each.db!.background.run(touch))
      const page = answer(async () => {
        await (hasRemedy ? remedy() : touch())
        return versionOn(each.pool)
      })
      const call = browser(await serve(express().use(middleware(each), page)))

      await call('GET')
      await pauseFor(each)
      await primary.query(WRITE)
      return call('GET')
    }, site()),
  )

  async function expectStoreWorks(store: NonNullable<TidemarkConfig['store']>): Promise<void> {
    const stored = closedAfterTest(await librarySite({ store, storeTimeoutMs: PATIENCE_MS }))
    const withoutCookies = (writer: OutgoingHttpHeaders) => async (each: Site) => {
      const origin = await serveDocument(each, express().use(middleware(each, { user })))
      await browser(origin, ANN)('POST')
      await pauseFor(each)
      await browser(origin, writer)('POST')
      return browser(origin, ANN)('GET')
    }

    await expectRemedyOffloads(withoutCookies({ 'x-user': 'bob' }), site(), stored)
    expect(await isStale(withoutCookies(ANN), stored, true)).toBe(false)
    await expectRemedyPreventsStaleRead(onAnotherDevice, site(), stored)
  }

  test('several devices, and users without cookies (the token store on PostgreSQL)', () => expectStoreWorks(postgresTokenStore()))

  test.skipIf(redisMissing)('several devices, and users without cookies (the token store on Redis)', async () => {
    const redis = await startRedis()
    onTestFinished(() => redis.close())
    const client = await createClient({ url: redis.url }).connect()
    onTestFinished(() => client.destroy())
    await expectStoreWorks(redisTokenStore({ client }))
  })
})

describe.each(['commit wait', 'the default', 'the proxy'] as const)('with %s, no remedy is needed for', mode => {
  const site = useSite(mode)

  test.each(Object.entries({ ...STORIES, 'several devices': onAnotherDevice } as typeof STORIES))('%s', async (_, story) => {
    expect(await isStale(each => story(each, false, mode), site(), false)).toBe(false)
  })
})

test("with commit wait, requests see a worker's writes if it has commitWaitMs", async () => {
  const commitWaitMs = 3_000
  const web = closedAfterTest(await openSite('commit wait', commitWaitMs))
  const naive = closedAfterTest(await librarySite(LATEST))
  const waiting = closedAfterTest(await librarySite({ ...LATEST, commitWaitMs }))

  await expectRemedyPreventsStaleRead(async (_, hasRemedy) => {
    await pauseFor(web)
    await (hasRemedy ? waiting : naive).pool.query(WRITE)
    return asVisitor(web, () => versionOn(web.pool))
  }, web)
})

/** Resolves when the primary shows a write that the replica lacks. With commit wait, its commit has not returned yet. */
async function beginWrite(site: Site, write: () => Promise<unknown> = () => site.pool.query(WRITE)): Promise<void> {
  const before = await versionOn(primary)
  await pauseFor(site)
  pending.push(asVisitor(site, write))
  await until(async () => (await versionOn(primary)) > before, 'the primary has the write')
}

function duringWrite(read: Story): Story {
  return (site, hasRemedy) => beginWrite(site).then(() => asVisitor(site, () => read(site, hasRemedy)))
}

/** `texts` begins with a BEGIN, and ends with the read. */
async function readInTransaction({ pool }: Site, texts: readonly string[]): Promise<number> {
  const client = await pool.connect()
  try {
    for (const text of texts.slice(0, -1)) await client.query(text)
    return await versionOn(client, texts.at(-1))
  } finally {
    pending.push(client.query('COMMIT').finally(() => client.release()))
  }
}

const documents = pgTable('documents', { version: integer().notNull() })

class SharedCache extends Cache {
  readonly entries = new Map<string, unknown[]>()
  override strategy = () => 'all' as const
  override get = async (key: string) => this.entries.get(key)
  override put = async (key: string, rows: unknown[]) => void this.entries.set(key, rows)
  override onMutate = async () => this.entries.clear()
}

/** A visitor refills Drizzle's cache while the replica lacks a write. The result is what the cache holds after the commit. */
async function cachedAfterWrite(site: Site, remedy?: 'latest' | 'hint' | 'background' | 'invalidate'): Promise<number> {
  const cache = new SharedCache()
  const orm = drizzle({ client: site.pool, cache })
  const version = sql<number>`${sql.raw(remedy === 'hint' ? HINT : '')} ${documents.version}`
  const find = async () => (await orm.select({ version }).from(documents))[0]!.version
  const fill = () => {
    if (remedy === 'latest') return withLatest(site, find)
    return remedy === 'background' ? site.db!.background.run(find) : find()
  }

  await asVisitor(site, fill)
  await beginWrite(site, async () => {
    await orm.update(documents).set({ version: sql`version + 1` })
    if (remedy === 'invalidate') cache.entries.clear()
  })
  await asVisitor(site, fill)
  await resume()
  return asVisitor(site, fill)
}

test('with the default, neither a shared cache nor a job needs a remedy', async () => {
  const site = closedAfterTest(await openSite('the default'))
  const job = (each: Site) => beginWrite(each).then(() => versionOn(each.pool))

  expect(await isStale(each => cachedAfterWrite(each), site, false)).toBe(false)
  expect(await isStale(job, site, false)).toBe(false)
})

describe.each(['sessions', 'commit wait', 'the proxy'] as const)('right after a commit, with %s', mode => {
  const site = useSite(mode, LONG_WAIT_MS)
  const isProxy = mode === 'the proxy'
  const cacheRemedies = {
    sessions: ['latest'],
    'commit wait': ['latest', 'background', 'invalidate'],
    'the proxy': ['hint', 'invalidate'],
  } as const

  test.each([...cacheRemedies[mode]])('a shared cache (%s)', remedy =>
    expectRemedyPreventsStaleRead((each, hasRemedy) => cachedAfterWrite(each, hasRemedy ? remedy : undefined), site()),
  )

  test(`incremental sync (${isProxy ? 'a hint' : 'latest on the route'})`, () =>
    expectRemedyPreventsStaleRead(async (each, hasRemedy) => {
      const text = `${hasRemedy && isProxy ? HINT : ''} SELECT version, now() AS cursor FROM documents`
      const sync = answer(() => versionOn(each.pool, text))
      const call = browser(await serve(express().use(middleware(each), hasRemedy ? middleware(each, LATEST) : next, sync)))
      await beginWrite(each)
      return call('GET')
    }, site()))

  test('a job finds its row', () => {
    const handlers: Record<typeof mode, (each: Site) => Promise<number>> = {
      sessions: each => lookUp(each, true),
      'commit wait': each => each.db!.background.run(() => versionOn(each.pool)),
      'the proxy': each => versionOn(each.workers!),
    }
    const story = duringWrite((each, hasRemedy) => (hasRemedy ? handlers[mode](each) : versionOn(each.pool)))
    return expectRemedyPreventsStaleRead(story, site())
  })

  test.each([
    ['BEGIN', [`${HINT} BEGIN READ ONLY`, READ]],
    isProxy
      ? ['read', ['BEGIN READ ONLY', `${HINT} ${READ}`]]
      : ['first statement', ['BEGIN READ ONLY', `${HINT} SELECT 1`, READ]],
  ])('a read-only transaction reads from the primary with a hint on its %s', (_, hinted) => {
    const story = duringWrite((each, hasRemedy) => readInTransaction(each, hasRemedy ? hinted : ['BEGIN READ ONLY', READ]))
    return expectRemedyPreventsStaleRead(story, site())
  })

  test(`a read in a plain transaction is offloaded ${isProxy ? 'by default' : 'by deferBegin'}`, async () => {
    const story = duringWrite(each => readInTransaction(each, ['BEGIN', READ]))
    if (isProxy) return until(() => isStale(story, site(), false), 'the replica serves')

    const deferring = closedAfterTest(await openSite(mode, LONG_WAIT_MS, { deferBegin: true }))
    await expectRemedyOffloads(story, site(), deferring)
  })

  if (!isProxy) {
    test('a batched read keeps its guarantee (one DataLoader per request)', () =>
      expectRemedyPreventsStaleRead(async (each, hasRemedy) => {
        const newLoader = () => new DataLoader(async keys => Array(keys.length).fill(await versionOn(each.pool)))
        const shared = newLoader()
        const load = (key: string) => (hasRemedy ? newLoader() : shared).load(key)

        await beginWrite(each)
        const [, version] = await Promise.all([asVisitor(each, () => load('a')), withLatest(each, () => load('b'))])
        return version
      }, site()))

    test('a health check reaches the primary with a hint', async () => {
      await until(() => isOnReplica(site(), 'SELECT 1'), 'the replica answers the control')
      expect(await isOnReplica(site(), `${HINT} SELECT 1`)).toBe(false)
    })
  }

  if (mode !== 'sessions') {
    test('a pushed change (notify after the commit returns)', () =>
      expectRemedyPreventsStaleRead(async (each, hasRemedy) => {
        await beginWrite(each)
        // The other stories let the wait time out. Here the replica ends it.
        if (hasRemedy) await Promise.all([...pending, cluster.resume(REPLICA)])
        return asVisitor(each, () => versionOn(each.pool))
      }, site()))
  }

  if (mode === 'commit wait') {
    test('a page does not wait for a write in db.background, although the write waits', async () => {
      const { db, pool } = site()
      let isWaiting = false
      const page = answer(async () => {
        isWaiting = true
        pending.push(db!.background.run(() => pool.query(WRITE)).finally(() => (isWaiting = false)))
        return versionOn(pool)
      })
      const call = browser(await serve(express().use(middleware(site()), page)))
      const answersFirst = async () => {
        let response: Promise<number> | undefined
        await beginWrite(site(), () => (response = call('GET')))
        await response
        return isWaiting
      }
      await until(() => answersFirst().finally(resume), 'the page arrives while its write waits')
    })
  }
})
