/** Starts Unleash in this process. This file runs next to the installed packages, as both applications do. */
import type { Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import type { Express, Request } from 'express'
import type { Knex } from 'knex'
import type { Tidemark } from 'tidemark/postgres'
import type { Mode, ReadCounts } from './modes.ts'

/** Not a literal in the import, because the repository does not have this package's types. */
const UNLEASH: string = 'unleash-server'
const DEFAULT_POOL_SIZE = 4
/** Waiting writes hold their connections, so the manual advises a larger pool for commit wait. */
const COMMIT_WAIT_POOL_SIZE = 7
const RATE_LIMITS = ['createUser', 'simpleLogin', 'authentication', 'searchFeatures']

export const ATTACH_OPTIONS = {
  failoverWaitMs: 10_000,
  pool: { query_timeout: 10_000, connectionTimeoutMillis: 15_000 },
  logger: console,
}
export const MIDDLEWARE_OPTIONS = { user: (req: Request & { user?: { id?: number } }) => req.user?.id }

/** The default's row names no guarantee, except on a baseline, because releases up to 0.14.0 have another default. */
export const defaultGuaranteeOf = (baseline: string | undefined): { guarantee?: 'latest' } =>
  baseline === undefined ? {} : { guarantee: 'latest' }

interface UnleashOptions {
  readonly url: string
  readonly pool?: Knex.PoolConfig
  readonly migrates?: boolean
  /** Called after Unleash has added its authentication, and before it adds its routes. */
  beforeRoutes(app: Express, knex: Knex): void
}

export interface Unleash {
  readonly port: number
  /** Runs the periodic writes once, so that none of their tables is new to Tidemark afterwards. */
  flush(): Promise<unknown>
  stopJobs(): void
}

export const poolSizeOf = (mode: Mode): number => (mode.includes('commit wait') ? COMMIT_WAIT_POOL_SIZE : DEFAULT_POOL_SIZE)

export const isRead = (sql: string): boolean => /^\s*(select|with)\b/i.test(sql) && !/\b(insert|update|delete)\b/i.test(sql)

export function readCountsOf(db: Tidemark): ReadCounts {
  const { total, onPrimary } = db.stats().reads
  return { total, onReplica: Object.values(onPrimary).reduce((left, reads) => left - reads, total) }
}

export async function startUnleash({ url, pool = {}, migrates, beforeRoutes }: UnleashOptions): Promise<Unleash> {
  const { start } = await import(UNLEASH)

  // Unleash first runs each hourly and daily job after a random delay of 2 to 30 s. This moves them all into the warmup.
  const { random } = Math
  Math.random = () => (new Error().stack?.includes('randomJitter') ? 0.1 : random())
  const { server, services } = await start({
    databaseUrl: url,
    db: { ssl: false, disableMigration: !migrates, pool },
    server: { host: '127.0.0.1', port: 0 },
    versionCheck: { enable: false },
    rateLimiting: Object.fromEntries(RATE_LIMITS.map(name => [`${name}MaxPerMinute`, 1_000_000])),
    preRouterHook: (app: Express, _config: unknown, _services: unknown, _stores: unknown, knex: Knex) => beforeRoutes(app, knex),
  })
  Math.random = random

  return {
    port: ((server as Server).address() as AddressInfo).port,
    flush: () => Promise.all([services.lastSeenService.store(), services.clientInstanceService.bulkAdd()]),
    stopJobs: () => services.schedulerService.stop(),
  }
}
