import type { PoolConnection, PoolOptions } from 'mysql2'
import { nodeSpecs } from '../../engines/mysql/config.ts'
import { loadDriver, requireDriver } from '../../engines/mysql/driver/driver.ts'
import { breaksConnection, errnoOf, isServerError } from '../../engines/mysql/driver/driver-errors.ts'
import { mysqlTokenStore, type Tidemark, type TidemarkConfig, tidemark } from '../../engines/mysql/index.ts'
import { splitHosts, splitList } from '../../engines/sql/config/split-urls.ts'
import { MISSING } from '../../engines/sql/tables/table-token-store.ts'
import { mysqlReplicaControl, replicaStatus } from './mysql-replica.ts'
import type { PlainPool, PoolLimits, ScratchSql, ToolEngine } from './tool-engine.ts'

const NO_DATABASE = 1046
const DENIED = [1044, 1142]

/** The tools' engine for MySQL or MariaDB. `flavor` decides only which server a test cluster runs. */
export function mysql(flavor: 'mysql' | 'mariadb'): ToolEngine {
  return {
    name: flavor,
    async startCluster(options) {
      return (await import('../../testing/index.ts')).startMysqlCluster({ ...options, flavor })
    },
    async received(cluster, replica) {
      // What a test cluster's lag holds back has not been received yet.
      await cluster.lag(replica, 0)
      const [status] = await replicaStatus(sql => cluster.query(replica, sql))
      return BigInt(status!.received)
    },
    // One text may name several servers.
    nodesOf: urls =>
      urls
        .flatMap(splitList)
        .flatMap(splitHosts)
        .map(url => ({ name: specOf(url).id, url }))
        .filter(isFirstOfItsName),
    open: config => tidemark({ ...config, pool: poolOptions(config.pool) } as TidemarkConfig),
    tokenStore: table => mysqlTokenStore(table === undefined ? {} : { table }),
    plainPool,
    isReplicaSql: 'SELECT @@global.read_only AS replica',
    isRefusal: error => isServerError(error) && !breaksConnection(error),
    scratch,
    connectionCutter(db, _, nodes, query) {
      const connections = new Set<PoolConnection>()
      const { pool } = db as Tidemark
      pool.on('connection', connection => {
        connections.add(connection)
        for (const event of ['end', 'error']) connection.once(event, () => connections.delete(connection))
      })

      const cut = async ({ name, url }: (typeof nodes)[number]) => {
        // Each server numbers its connections by itself. The same number on another server is somebody else's connection.
        const { host, port, socketPath } = specOf(url).options
        const isHere = ({ config }: PoolConnection) =>
          socketPath ? config.socketPath === socketPath : config.host === host && config.port === Number(port ?? 3306)
        const ids = [...connections].filter(isHere).map(({ threadId }) => threadId)
        const sql = `SELECT id AS id FROM information_schema.processlist WHERE id IN (?) AND command = 'Sleep'`
        const idle = ids.length === 0 ? [] : await query<{ id: number }>(name, sql, [ids])
        await Promise.allSettled(idle.map(({ id }) => query(name, 'KILL ?', [Number(id)])))
      }

      return () => Promise.allSettled(nodes.map(cut))
    },
    replicaControl: node => mysqlReplicaControl(node, () => plainPool(node.url, { max: 1, timeoutMs: 15_000 })),
  }
}

const specOf = (url: string) => nodeSpecs({ nodes: [url] }, requireDriver())[0]!
const isFirstOfItsName = ({ name }: { name: string }, index: number, all: { name: string }[]) =>
  all.findIndex(other => other.name === name) === index

/** mysql2's pool has no name, no time-out for statements, and no lifetime. */
function poolOptions({ max, maxLifetimeSeconds, driverOptions }: PoolLimits): PoolOptions {
  return { ...driverOptions, connectionLimit: max, ...(maxLifetimeSeconds && { maxIdle: 0, idleTimeout: 100 }) }
}

async function plainPool(url: string, limits: PoolLimits): Promise<PlainPool> {
  const pool = (await loadDriver()).createPool({ ...specOf(url).options, ...poolOptions(limits) }).promise()
  const timeout = limits.timeoutMs === undefined ? {} : { timeout: limits.timeoutMs }
  return {
    async query<Row>(sql: string, values: readonly unknown[] = []) {
      const [rows] = await pool.query({ sql, ...timeout }, [...values])
      return (Array.isArray(rows) ? rows : []) as Row[]
    },
    // A connection to a server that has died cannot say goodbye.
    close: () => pool.end().catch(() => {}),
  }
}

/** MySQL's writes return no rows. So a write adds a row, and the order of a key's rows tells which value replaced which. */
function scratch(table: string): ScratchSql {
  return {
    kind: 'table',
    write: `INSERT INTO ${table} (name, value) VALUES (?, ?)`,
    read: `SELECT value FROM ${table} WHERE name = ? ORDER BY id DESC LIMIT 1`,
    create: `CREATE TABLE ${table} (id bigint AUTO_INCREMENT PRIMARY KEY, name varchar(400) NOT NULL, value text NOT NULL, KEY (name, id)) ENGINE = InnoDB`,
    whyNotCreated(error) {
      if (errnoOf(error) === NO_DATABASE)
        return 'the run needs a database for its table. Name one in the URLs: mysql://…/database'
      if (!DENIED.includes(errnoOf(error))) return undefined
      return 'the run needs its own tables, and this user lacks permission to create them. Run: GRANT CREATE, DROP, SELECT, INSERT, UPDATE, DELETE ON database.* TO …;'
    },
    exists: `SELECT 1 FROM information_schema.tables WHERE table_schema = DATABASE() AND table_name = '${table}'`,
    named:
      'SELECT table_name AS name FROM information_schema.tables WHERE table_schema = DATABASE() AND table_name REGEXP ? ORDER BY 1',
    drop: `DROP TABLE IF EXISTS ${table}, ${table}_positions, ${table}_positions${MISSING}`,
    everything: `SELECT name AS \`key\`, value FROM ${table} ORDER BY id`,
    returnsPrev: false,
    storeTable: `${table}_positions`,
  }
}
