import type pg from 'pg'
import { loadDriver } from '../../engines/postgres/driver/driver.ts'
import { breaksConnection, isServerError } from '../../engines/postgres/driver/driver-errors.ts'
import { postgresTokenStore, type Tidemark, type TidemarkConfig, tidemark } from '../../engines/postgres/index.ts'
import { nodeSpecs } from '../../engines/postgres/node-specs.ts'
import { parseLsn } from '../../engines/postgres/server/wal/lsn.ts'
import { publicationsOfNewTable } from '../../engines/postgres/tables/publications.ts'
import { despiteConflicts } from '../despite-conflicts.ts'
import { postgresReplicaControl } from './postgres-replica.ts'
import type { PoolLimits, ScratchSql, ToolEngine } from './tool-engine.ts'

/** PostgreSQL manual, appendix A. */
const INSUFFICIENT_PRIVILEGE = '42501'

export const postgres: ToolEngine = {
  name: 'postgres',
  async startCluster({ apply: _, ...options }) {
    // A lazy import: commands for a cluster of your own do not load the testing kit.
    return (await import('../../testing/index.ts')).startCluster(options)
  },
  async received(cluster, replica) {
    const sql = 'select greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn())::text as lsn'
    const [row] = await despiteConflicts(() => cluster.query<{ lsn: string }>(replica, sql))
    return parseLsn(row!.lsn)
  },
  nodesOf: nodes => nodeSpecs({ nodes }).map(({ id, clientConfig }) => ({ name: id, url: clientConfig.connectionString ?? '' })),
  open: config => tidemark({ ...config, pool: poolConfig(config.pool) } as TidemarkConfig),
  tokenStore: table => postgresTokenStore(table === undefined ? {} : { table }),
  async plainPool(url, limits) {
    const { Pool } = await loadDriver()
    const pool = new Pool({ ...poolConfig(limits), connectionString: url, connectionTimeoutMillis: limits.timeoutMs })
    pool.on('error', () => {}) // The pool replaces a broken idle connection.
    return { query: async (sql, values = []) => (await pool.query(sql, [...values])).rows, close: () => pool.end() }
  },
  isReplicaSql: 'select pg_is_in_recovery() as replica',
  isRefusal: error => isServerError(error) && !breaksConnection(error),
  scratch,
  connectionCutter(db, applicationName, nodes, query) {
    const { pool } = db as Tidemark
    const backends = new Set<number>()
    const pidOf = (client: pg.PoolClient) => (client as { readonly processID?: number }).processID ?? 0
    pool.on('connect', client => backends.add(pidOf(client)))
    pool.on('remove', client => backends.delete(pidOf(client)))
    const sql = `select pg_terminate_backend(pid) from pg_stat_activity
      where application_name = $1 and pid = any($2) and state = 'idle' and usename = current_user`
    return () => Promise.allSettled(nodes.map(({ name }) => query(name, sql, [applicationName, [...backends]])))
  },
  replicaControl: postgresReplicaControl,
}

function poolConfig({ name, timeoutMs, driverOptions, ...rest }: PoolLimits): pg.PoolConfig {
  return { ...driverOptions, ...rest, ...(name && { application_name: name }), ...(timeoutMs && { query_timeout: timeoutMs }) }
}

function scratch(schema: string): ScratchSql {
  const table = `${schema}.kv`
  return {
    kind: 'schema',
    write: `INSERT INTO ${table} AS old (key, value) VALUES ($1, $2)
      ON CONFLICT (key) DO UPDATE SET value = excluded.value, prev = old.value RETURNING value, prev`,
    read: `SELECT value, prev FROM ${table} WHERE key = $1`,
    create: `create schema ${schema}; create table ${table} (key text primary key, value text not null, prev text)`,
    publications: async query => (await publicationsOfNewTable(table, query))?.description,
    whyNotCreated: error =>
      (error as { readonly code?: unknown }).code === INSUFFICIENT_PRIVILEGE
        ? 'the run needs its own schema, and this user lacks permission to create one. Run as the owner of the database: GRANT CREATE ON DATABASE … TO …;'
        : undefined,
    exists: `select where to_regclass('${table}') is not null`,
    named: 'select nspname::text as name from pg_namespace where nspname ~ $1 order by 1',
    drop: `drop schema if exists ${schema} cascade`,
    everything: `select key, value from ${table}`,
    returnsPrev: true,
    storeTable: `${schema}.positions`,
  }
}
