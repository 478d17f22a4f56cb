// The ways to use a replica. `serve(user, page, writes)` calls `page` with `read(text, values)` and `write(work)`.
// An ORM gets `pool` instead, and `replicaPools` if the way has them. `pid` is the proxy's.
// `middleware` wraps the HTTP handler. `clientOf(user)` names the user's client: an API key never returns a token.
import { randomBytes } from 'node:crypto'
import pg from 'pg'
import { postgresTokenStore, tidemark } from '../../dist/engines/postgres/index.js'
import { readYourWrites } from '../../dist/http/node.js'
import { redisTokenStore } from '../../dist/stores/redis/index.js'
import { startProxyProcess } from '../proxy/proxy-process.mjs'
import { startRedis } from './redis.mjs'
import { mixedClient, userOf } from './site.mjs'

export const PLAIN = 'always the primary'
export const TIMER = "Rails' rule"
export const REMOTE_APPLY = 'remote_apply'
export const REDIS = 'sessions, API key, Redis store'
export const PIN_MS = 2_000
const POOL = { max: 10, idleTimeoutMillis: 0, query_timeout: 10_000 }
const SECRET = randomBytes(32).toString('base64url')

/** Plain pools wait for a connection as long as Tidemark does by default. */
const CONNECT_MS = 5_000
/** A way's monitor must rest before the next way is measured. Its polls would count for that one. */
const IDLE_AFTER_MS = 500

/** The servers' settings. All replicas are synchronous standbys, but only commits that ask for `remote_apply` wait for them. */
export const settingsFor = replicas => ({ synchronous_standby_names: `FIRST ${replicas} (*)`, synchronous_commit: 'local' })

export const WAYS = {
  [PLAIN]: urls => plain(urls, () => true),
  'a replica, unchecked': urls => plain(urls, () => false),
  [TIMER]: urls => plain(urls, (wroteAt, isPost) => isPost || performance.now() - wroteAt < PIN_MS),
  [REMOTE_APPLY]: remoteApply,
  sessions: urls => sessions(urls),
  'sessions, API key': urls => withoutTokens(urls),
  [REDIS]: withRedis,
  'sessions, API key, PostgreSQL store': urls => withoutTokens(urls, { store: postgresTokenStore() }),
  'commit wait': commitWait,
  latest: urls => library(urls, { guarantee: 'latest' }),
  'proxy, commit wait': urls => proxy(urls, ['--guarantee', 'commit-wait']),
  'proxy, tokens': proxyWithTokens,
  'proxy, latest': urls => proxy(urls, []),
}

/** A server that stops sends each connection an error, which would end this process without a listener. */
const poolAt = (connectionString, options) =>
  new pg.Pool({ ...POOL, connectionTimeoutMillis: CONNECT_MS, ...options, connectionString })
    .on('error', () => {})
    .on('connect', client => client.on('error', () => {}))
const accessBy = pool => ({ read: (text, values) => pool.query(text, values), write: work => onClient(pool, work) })

async function onClient(pool, work) {
  const client = await pool.connect()
  return work(client).finally(() => client.release())
}

/** Two plain pools. `readsPrimary` gets the time of the user's last write, and whether the page is a POST. */
function plain(urls, readsPrimary) {
  const [primary, replica] = urls.map(url => poolAt(url))
  const wroteAt = new Map()
  return {
    pool: primary,
    serve: (user, page, isPost) =>
      page({
        read: (text, values) => (readsPrimary(wroteAt.get(user), isPost) ? primary : replica).query(text, values),
        write: work => onClient(primary, work).finally(() => wroteAt.set(user, performance.now())),
      }),
    close: () => Promise.all([primary.end(), replica.end()]),
  }
}

/** PostgreSQL's own way: a commit waits until all replicas have applied it. Meanwhile it holds one of `maxWrites` connections. */
function remoteApply([primary, ...replicas], { maxWrites = POOL.max } = {}) {
  const pool = poolAt(primary, { max: maxWrites, options: '-c synchronous_commit=remote_apply' })
  const replicaPools = replicas.map(url => poolAt(url))
  const access = { ...accessBy(pool), read: accessBy(replicaPools[0]).read }
  const close = () => Promise.all([pool, ...replicaPools].map(each => each.end()))
  return { pool, replicaPools, serve: (_, page) => page(access), close }
}

export async function library([primary, ...replicas], options) {
  const db = await tidemark({
    primary,
    replicas,
    pool: POOL,
    connectTimeoutMs: CONNECT_MS,
    idleAfterMs: IDLE_AFTER_MS,
    ...options,
  })
  const access = accessBy(db.pool)
  return { db, pool: db.pool, serve: (_, page) => page(access), close: () => db.close() }
}

export async function sessions(urls, options) {
  const way = await library(urls, { guarantee: 'read-your-writes', secret: SECRET, ...options })
  return { ...way, middleware: readYourWrites(way.db, { user: userOf }) }
}

export async function withoutTokens(urls, options) {
  return { ...(await sessions(urls, options)), clientOf: () => 'API key' }
}

/** As the guide sets it up: no secret, and the middleware names each user who is signed in. */
async function commitWait(urls) {
  const way = await library(urls, { guarantee: 'commit-wait' })
  const user = req => (mixedClient(userOf(req)) === 'visitor' ? undefined : userOf(req))
  return { ...way, middleware: readYourWrites(way.db, { user }), clientOf: mixedClient }
}

async function withRedis(urls) {
  const { client, stop } = await startRedis()
  const way = await withoutTokens(urls, { store: redisTokenStore({ client }) })
  return { ...way, close: () => way.close().finally(stop) }
}

export async function proxy(urls, options) {
  const running = await startProxyProcess(urls, options, { TIDEMARK_PROXY_SECRET: SECRET })
  const pool = poolAt(running.url)
  const access = accessBy(pool)
  return { pool, pid: running.pid, serve: (_, page) => page(access), close: () => pool.end().then(() => running.stop()) }
}

/** As the middleware does: one connection for each page, with a SET before it and a SHOW after it. A POST reads `latest`. */
async function proxyWithTokens(urls) {
  const { pool, pid, close } = await proxy(urls, [])
  const tokens = new Map()
  const serve = (user, page, writes) =>
    onClient(pool, async client => {
      const needs = `${writes ? 'latest,' : ''}${tokens.get(user) ?? 'none'}`
      await client.query(`SET tidemark.token = ${client.escapeLiteral(needs)}`)
      const result = await page({ read: (text, values) => client.query(text, values), write: work => work(client) })
      const token = (await client.query('SHOW tidemark.token')).rows[0]['tidemark.token']
      if (token !== 'none') tokens.set(user, token)
      return result
    })
  return { pid, serve, close }
}
