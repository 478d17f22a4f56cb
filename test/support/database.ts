import { type Tidemark, type TidemarkConfig, tidemark } from '../../src/engines/postgres/index.js'
import { fastest } from '../../src/index.js'
import type { Cluster } from '../../src/testing/index.js'

export const SECRET = 'a secret that only the tests know'

/** For a replica that stays paused over several tests. By default, the primary takes its reads after 30 s. */
export const NEVER_STUCK = { ladder: [fastest({ maxLagMs: 3_600_000 })] }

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
    nodes: cluster.nodes.map(name => ({ name, url: cluster.url(name) })),
    secret: SECRET,
    // Tests restart and promote servers between two requests, and expect the monitor to watch meanwhile.
    idleAfterMs: 15_000,
    logger: { warn: () => {} },
    ...config,
  }
}

/** Polls until `condition` holds; fails the test otherwise. */
export async function until(condition: () => boolean | Promise<boolean>, what: string, timeoutMs = 10_000): Promise<void> {
  const deadline = performance.now() + timeoutMs
  while (!(await condition())) {
    if (performance.now() > deadline) throw new Error(`not within ${timeoutMs} ms: ${what}`)
    await new Promise(resolve => setTimeout(resolve, 5))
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
