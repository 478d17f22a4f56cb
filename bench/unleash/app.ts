/**
 * Runs Unleash in one mode. Only `adopt`, `attachTo` and `openTwoPools` are what a user of Tidemark writes.
 *
 * This file is copied next to the installed packages, so it may import only types from its neighbours.
 */
import { randomBytes } from 'node:crypto'
import type { Express, Request } from 'express'
import type { Knex } from 'knex'
import pg from 'pg'
import type { Tidemark } from 'tidemark/postgres'
import type { AppConfig, Command, ReadCounts } from './modes.js'

/** Not a literal in the import, because the repository does not have this package's types. */
const UNLEASH: string = 'unleash-server'
const DEFAULT_POOL_SIZE = 4
/** Waiting writes hold their connections, so the manual advises a larger pool for commit wait. */
const COMMIT_WAIT_POOL_SIZE = 7
const RATE_LIMITS = ['createUser', 'simpleLogin', 'authentication', 'searchFeatures']

const config: AppConfig = JSON.parse(process.argv[2]!)
const POOL = { max: DEFAULT_POOL_SIZE, idleTimeoutMillis: config.idleTimeoutMs }
const uncheckedReads = { total: 0, onReplica: 0 }
let adopted: Promise<Tidemark> | undefined

const isRead = (sql: string) => /^\s*(select|with)\b/i.test(sql) && !/\b(insert|update|delete)\b/i.test(sql)

function adopt(app: Express, opening: Promise<Tidemark>): void {
  adopted = opening
  const middleware = adopted.then(async db => {
    const { readYourWrites } = await import('tidemark/express')
    return readYourWrites(db, { user: (req: Request & { user?: { id?: number } }) => req.user?.id })
  })
  app.use((req, res, next) => void middleware.then(run => run(req, res, next), next))
}

async function attachTo(knex: Knex): Promise<Tidemark> {
  const { attach } = await import('tidemark/knex')
  return attach<Tidemark>(knex, {
    replicas: [config.replica],
    useReplicas: !config.isDryRun,
    failoverWaitMs: 10_000,
    pool: { query_timeout: 10_000, connectionTimeoutMillis: 15_000 },
    logger: console,
    ...(config.mode === 'commit wait' ? { guarantee: 'commit-wait' } : { secret: randomBytes(32).toString('hex') }),
    ...(config.redis !== undefined && { store: await redisStore(config.redis) }),
  })
}

async function openTwoPools(knex: Knex): Promise<Tidemark> {
  const { tidemark } = await import('tidemark/postgres')
  const db = await tidemark({
    primary: config.primary,
    replicas: [config.replica],
    secret: randomBytes(32).toString('hex'),
    pool: POOL,
    logger: console,
    ...(config.redis !== undefined && { store: await redisStore(config.redis) }),
  })

  replacePool(knex, db.primary.pool)
  splitReads(knex, () => db.replica.pool)
  return db
}

async function redisStore(url: string) {
  const { createClient } = await import('redis')
  const { redisTokenStore } = await import('tidemark/redis-stores')
  return redisTokenStore({ client: await createClient({ url }).on('error', console.error).connect() })
}

/** Unleash creates its Knex itself. Connections that it has already taken go back to Knex's own pool. */
function replacePool({ client }: Knex, pool: pg.Pool): void {
  const releaseOwn = client.releaseConnection.bind(client)
  client.acquireConnection = () => pool.connect()
  client.releaseConnection = async (connection: pg.Client | pg.PoolClient) =>
    'release' in connection ? connection.release() : releaseOwn(connection)
}

/** Sends each read outside a transaction to the read pool. */
function splitReads({ client }: Knex, poolForRead: () => pg.Pool): void {
  const run = client._query.bind(client)
  client._query = (connection: unknown, query: { sql: string }) => run(isRead(query.sql) ? poolForRead() : connection, query)
}

/** The split without Tidemark, which is the control for missed writes. */
function splitUnchecked(knex: Knex): void {
  const replica = new pg.Pool({ connectionString: config.replica, ...POOL })

  // A transaction has a client of its own, but its statements also cause this event.
  knex.client.on('query', ({ sql }: { sql: string }) => {
    if (isRead(sql)) uncheckedReads.total++
  })
  splitReads(knex, () => {
    uncheckedReads.onReplica++
    return replica
  })
}

async function startUnleash() {
  const { start } = await import(UNLEASH)
  const { mode } = config
  const max = mode.includes('commit wait') ? COMMIT_WAIT_POOL_SIZE : DEFAULT_POOL_SIZE

  // Unleash first runs each hourly and daily job after a random delay of 2 to 30 s. This moves them all into the warmup.
  const { random } = Math
  Math.random = () => (new Error().stack?.includes('randomJitter') ? 0.1 : random())
  const unleash = await start({
    databaseUrl: config.primary,
    db: { ssl: false, disableMigration: !config.migrates, pool: { ...POOL, max } },
    server: { host: '127.0.0.1', port: 0 },
    versionCheck: { enable: false },
    rateLimiting: Object.fromEntries(RATE_LIMITS.map(name => [`${name}MaxPerMinute`, 1_000_000])),
    preRouterHook(app: Express, _config: unknown, _services: unknown, _stores: unknown, knex: Knex) {
      if (mode === 'commit wait' || mode.startsWith('sessions')) adopt(app, attachTo(knex))
      if (mode.startsWith('two pools')) adopt(app, openTwoPools(knex))
      if (mode === 'a replica, unchecked') splitUnchecked(knex)
    },
  })
  Math.random = random
  return unleash
}

function readCounts(db: Tidemark | undefined): ReadCounts {
  if (db === undefined) return uncheckedReads
  const { total, onPrimary } = db.stats().reads
  return { total, onReplica: Object.values(onPrimary).reduce((left, reads) => left - reads, total) }
}

process.on('disconnect', () => process.exit())
const { server, services } = await startUnleash()
const db = await adopted

process.on('message', async (command: Command) => {
  if (command === 'flush') await Promise.all([services.lastSeenService.store(), services.clientInstanceService.bulkAdd()])
  if (command === 'close') await db?.close()
  process.send!(readCounts(db))
})
process.send!(server.address().port)
