/**
 * Runs Unleash in one mode. Only `attachDefault`, `adopt`, `attachTo` and `openTwoPools` are what a user of Tidemark writes.
 *
 * This folder is copied next to the installed packages, so the application may import no file outside it.
 */
import { randomBytes } from 'node:crypto'
import type { Express } from 'express'
import type { Knex } from 'knex'
import pg from 'pg'
import type { Tidemark } from 'tidemark/postgres'
import { type AppConfig, type Command, DEFAULT } from './modes.ts'
import {
  ATTACH_OPTIONS,
  defaultGuaranteeOf,
  isRead,
  MIDDLEWARE_OPTIONS,
  poolSizeOf,
  readCountsOf,
  startUnleash,
} from './start-unleash.ts'

const config: AppConfig = JSON.parse(process.argv[2]!)
/** The idle timeout is Unleash's default. */
const POOL = { max: poolSizeOf(config.mode), idleTimeoutMillis: 30_000 }
const uncheckedReads = { total: 0, onReplica: 0 }
let adopted: Promise<Tidemark> | undefined

async function attachDefault(knex: Knex): Promise<Tidemark> {
  const { attach } = await import('tidemark/knex')
  return attach<Tidemark>(knex, {
    replicas: [config.replica],
    ...(config.isDryRun && { useReplicas: false }),
    ...defaultGuaranteeOf(config.baseline),
  })
}

function adopt(app: Express, opening: Promise<Tidemark>): void {
  adopted = opening
  const middleware = adopted.then(async db => {
    const { readYourWrites } = await import('tidemark/express')
    return readYourWrites(db, MIDDLEWARE_OPTIONS)
  })
  app.use((req, res, next) => void middleware.then(run => run(req, res, next), next))
}

async function attachTo(knex: Knex): Promise<Tidemark> {
  const { attach } = await import('tidemark/knex')
  return attach<Tidemark>(knex, {
    replicas: [config.replica],
    useReplicas: !config.isDryRun,
    ...ATTACH_OPTIONS,
    ...(config.mode === 'commit wait'
      ? { guarantee: 'commit-wait' }
      : { guarantee: 'read-your-writes', secret: randomBytes(32).toString('hex') }),
    ...(config.redis !== undefined && { store: await redisStore(config.redis) }),
  })
}

async function openTwoPools(knex: Knex): Promise<Tidemark> {
  const { tidemark } = await import('tidemark/postgres')
  const db = await tidemark({
    guarantee: 'read-your-writes',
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

function beforeRoutes(app: Express, knex: Knex): void {
  const { mode } = config
  if (mode === DEFAULT) adopted = attachDefault(knex)
  if (mode === 'commit wait' || mode.startsWith('sessions')) adopt(app, attachTo(knex))
  if (mode.startsWith('two pools')) adopt(app, openTwoPools(knex))
  if (mode === 'a replica, unchecked') splitUnchecked(knex)
}

process.on('disconnect', () => process.exit())
const unleash = await startUnleash({ url: config.primary, pool: POOL, migrates: config.migrates, beforeRoutes })
const db = await adopted

process.on('message', async (command: Command) => {
  if (command === 'flush') await unleash.flush()
  if (command === 'close') await db?.close()
  process.send!(db === undefined ? uncheckedReads : readCountsOf(db))
})
process.send!(unleash.port)
