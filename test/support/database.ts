import { DATABASE_DEFAULTS } from '../../src/database/database-config.ts'
import { type Tidemark, type TidemarkConfig, tidemark } from '../../src/engines/postgres/index.ts'
import { fastest } from '../../src/index.ts'
import type { Cluster } from '../../src/testing/index.ts'
import { PATIENCE_MS } from './patience.ts'

export { until } from './until.ts'

export const SECRET = 'a secret that only the tests know'

/** For a replica that stays paused over several tests. By default, the primary takes its reads after 30 s. */
export const NEVER_STUCK = { ladder: [fastest({ maxLagMs: 3_600_000 })] }

/** For a test that silences a server, and needs Tidemark to notice. */
export const DEFAULT_POLL_TIMEOUT = { pollTimeoutMs: DATABASE_DEFAULTS.pollTimeoutMs }

/** A database on all nodes of a test cluster, named as the cluster names them. */
export function openDatabase(cluster: Cluster, config: Partial<TidemarkConfig> = {}): Promise<Tidemark> {
  return tidemark(configOf(cluster, config))
}

/**
 * The same with `waitForCatalog`. It is for tests that assert where or how a statement runs, and cannot {@link warm}
 * it first: they create tables as they go, or count every message.
 */
export function openWaiting(cluster: Cluster, config: Partial<TidemarkConfig> = {}): Promise<Tidemark> {
  return openDatabase(cluster, { waitForCatalog: true, ...config })
}

/**
 * Resolves when Tidemark has looked up the names in this read, so that a replica can serve its next run. A read that
 * asks for a replica waits for that look-up. The replicas must have its tables.
 */
export async function warm(db: Tidemark, read: string, values: unknown[] = []): Promise<Tidemark> {
  await db.eventual.query(read, values, { on: 'replica' })
  return db
}

export function configOf(cluster: Cluster, config: Partial<TidemarkConfig> = {}): TidemarkConfig {
  return {
    guarantee: 'read-your-writes',
    nodes: cluster.nodes.map(name => ({ name, url: cluster.url(name) })),
    secret: SECRET,
    // Tests restart and promote servers between two requests, and expect the monitor to watch meanwhile.
    idleAfterMs: 15_000,
    // On a busy machine, a healthy server may miss the default timeout.
    pollTimeoutMs: PATIENCE_MS,
    logger: { warn: () => {} },
    ...config,
  }
}

export function portOf(url: string): number {
  return Number(new URL(url).port)
}

export function withPort(url: string, port: number): string {
  const changed = new URL(url)
  changed.port = String(port)
  return changed.href
}
