/** The table's servers. Each rule gets one cluster of each kind. */
import { createConnection } from 'mysql2/promise'
import { afterAll, beforeAll, describe } from 'vitest'
import { type Cluster, startCluster, startMysqlCluster } from '../../../src/testing/index.ts'
import { portOf } from '../../support/database.ts'
import { describeFlavor, MYSQL_START_MS } from '../../support/mysql-flavors.ts'
import { CHEAP_LOGINS, type PgBouncer, type PgBouncerOptions, pgBouncerMissing, startPgBouncer } from '../../support/pgbouncer.ts'

export type ServerKind = 'PostgreSQL' | 'PgBouncer' | 'MySQL'
export type Engine = 'postgres' | 'mysql'

export const REPLICA = 'replica-1'

/** Enough for every cell to hold a connection at the same time. */
const MAX_CONNECTIONS = 400

/**
 * This is no view, because a read of a view uses a replica only within a second of a catalog check, which a busy machine may
 * miss. It names a table, because the proxy sends other reads to the primary.
 */
const HERE_ON_POSTGRES = '(SELECT inet_server_port() AS port FROM (SELECT count(*) FROM notes) AS one) AS here'

export interface ServerOptions {
  /** Default 1. */
  readonly replicas?: number
  /** See `StartClusterOptions.links`. A link lies between PgBouncer and its server. */
  readonly links?: boolean
  /** Runs on the primary, after the table `notes (id)` is created. */
  readonly schema?: (engine: Engine) => readonly string[]
  readonly pooler?: PgBouncerOptions
  /** The kinds of server on which the rule cannot hold, each with its reason. */
  readonly except?: Partial<Record<ServerKind, string>>
}

export interface Servers {
  readonly kind: ServerKind
  readonly engine: Engine
  readonly cluster: Cluster
  /** For a FROM clause: one row, whose `port` is that of the server that answers. */
  readonly here: string
  /** The address that the application uses. It leads through the node's PgBouncer, if there is one. */
  url(node: string): string
  pooler(node: string): PgBouncer | undefined
  /** The name of the node that has this `port` in {@link here}. */
  nodeAt(port: unknown): string | undefined
}

/** Declares the tests of `body` once for each kind of server. */
export function describeRule(rule: string, options: ServerOptions, body: (servers: Servers) => void): void {
  const { except = {} } = options
  const on = (kind: ServerKind) => () => body(useServers(kind, options))

  if (except.PostgreSQL === undefined) describe(`${rule}, on PostgreSQL`, on('PostgreSQL'))
  if (except.PgBouncer === undefined) describe.skipIf(pgBouncerMissing)(`${rule}, behind PgBouncer`, on('PgBouncer'))
  if (except.MySQL === undefined) describeFlavor('mysql', rule, on('MySQL'))
}

function useServers(kind: ServerKind, options: ServerOptions): Servers {
  const engine = kind === 'MySQL' ? 'mysql' : 'postgres'
  const poolers = new Map<string, PgBouncer>()
  let cluster: Cluster

  beforeAll(async () => {
    const { replicas = 1, links = false, schema } = options
    const start = engine === 'mysql' ? startMysqlCluster : startCluster
    cluster = await start({ replicas, links, settings: { max_connections: String(MAX_CONNECTIONS) } })

    await cluster.query('primary', 'CREATE TABLE notes (id int PRIMARY KEY)')
    if (engine === 'mysql') await labelMysqlNodes(cluster)
    for (const statement of schema?.(engine) ?? []) await cluster.query('primary', statement)
    await cluster.caughtUp()

    if (kind !== 'PgBouncer') return
    const settings = { ...CHEAP_LOGINS, default_pool_size: MAX_CONNECTIONS / 4, ...options.pooler?.settings }
    for (const node of cluster.nodes) poolers.set(node, await startPgBouncer(cluster.url(node), { ...options.pooler, settings }))
  }, MYSQL_START_MS)

  afterAll(async () => {
    await Promise.all([...poolers.values()].map(pooler => pooler.close()))
    await cluster?.close()
  })

  return {
    kind,
    engine,
    here: engine === 'mysql' ? 'here' : HERE_ON_POSTGRES,
    get cluster() {
      return cluster
    },
    url: node => poolers.get(node)?.url ?? cluster.url(node),
    pooler: node => poolers.get(node),
    nodeAt: port => cluster.nodes.find(node => portOf(cluster.url(node, { direct: true })) === Number(port)),
  }
}

/** A read of `@@port` would run on the primary, so each server gets its port as a row that is not replicated. */
async function labelMysqlNodes(cluster: Cluster): Promise<void> {
  await cluster.query('primary', 'CREATE TABLE here (port int)')
  await cluster.caughtUp()

  for (const node of cluster.nodes) {
    const admin = await createConnection(cluster.url(node))
    const [[before]] = (await admin.query('SELECT @@read_only AS readOnly')) as unknown as [[{ readOnly: number }]]
    await admin.query('SET GLOBAL read_only = OFF')
    await admin.query('SET sql_log_bin = 0')
    await admin.query('INSERT INTO here VALUES (@@port)')
    await admin.query('SET GLOBAL read_only = ?', [before.readOnly])
    await admin.end()
  }
}
