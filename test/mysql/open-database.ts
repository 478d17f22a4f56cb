/** Opens Tidemark on a MySQL or MariaDB test cluster, for the length of one test. */
import type { RowDataPacket } from 'mysql2'
import { onTestFinished } from 'vitest'
import {
  type MysqlSession,
  type QueryOptions,
  type Tidemark,
  type TidemarkConfig,
  tidemark,
} from '../../src/engines/mysql/index.ts'
import { primary, replica } from '../../src/index.ts'
import type { Cluster } from '../../src/testing/index.ts'
import { SECRET, until } from '../support/database.ts'
import { PATIENCE_MS } from '../support/patience.ts'

export { PATIENCE_MS }

export interface Opened {
  readonly db: Tidemark
  /** The warnings so far. */
  readonly log: string[]
}

/** `user`: an account without a password. Default: root. */
export function nodeOf(cluster: Cluster, name: string, user?: string) {
  return { name, url: user === undefined ? cluster.url(name) : cluster.url(name).replace(/root:[^@]*/, user) }
}

export async function open(cluster: Cluster, config: TidemarkConfig = {}, user?: string): Promise<Opened> {
  const log: string[] = []
  const [first, ...others] = cluster.nodes.map(name => nodeOf(cluster, name, user))
  const db = await tidemark({
    primary: first!,
    replicas: others,
    guarantee: 'read-your-writes',
    secret: SECRET,
    ladder: [replica({ maxLagMs: 600_000 }), primary()],
    pollIntervalMs: 50,
    pollTimeoutMs: PATIENCE_MS,
    connectTimeoutMs: PATIENCE_MS,
    storeTimeoutMs: PATIENCE_MS,
    logger: { warn: message => log.push(message) },
    ...config,
  })
  onTestFinished(() => db.close())
  return { db, log }
}

/** The first column of the first row. */
export async function scalar(session: Pick<MysqlSession, 'query'>, sql: string, values?: unknown, options?: QueryOptions) {
  const [[row]] = await session.query<RowDataPacket[]>(sql, values, options)
  return row && Object.values(row)[0]
}

/** Repeats a read until `node` serves it, and returns all that the reads have shown. */
export async function untilServedBy(session: MysqlSession, node: string, sql: string, values?: unknown): Promise<unknown[]> {
  const shown = new Set<unknown>()
  const isServed = async () => shown.add(await scalar(session, sql, values)) && session.lastOutcome?.node === node
  await until(isServed, `${node} serves`)
  return [...shown]
}

/** Waits until the primary's status says so. */
export function untilPrimary(db: Tidemark, node: string): Promise<void> {
  const isUsed = async () => {
    await db.wake()
    return db.status().some(each => each.node === node && each.role === 'primary' && each.usable)
  }
  return until(isUsed, `${node} is the primary`)
}

export async function runAll(cluster: Cluster, node: string, ...statements: string[]): Promise<void> {
  for (const sql of statements) await cluster.query(node, sql)
}
