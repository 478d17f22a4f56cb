/** The SQL of a chaos run, for each kind of database. Every write also notes in the table `audit` which value it replaced. */
import { connect, type Socket } from 'node:net'
import type { Readable } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import { createConnection } from 'mysql2'
import pg from 'pg'
import { REPLICATION_MS } from '../../src/engines/mysql/connections/identify/observer.ts'
import { tableLogGrantsFor } from '../../src/engines/postgres/server/grants/table-log-grants.ts'
import type { Cluster } from '../../src/testing/index.ts'
import { until } from '../../src/testing/until.ts'
import type { EngineName } from '../../src/verify/engines/tool-engine.ts'

export interface Dialect {
  readonly settings: Readonly<Record<string, string>>
  /** Options of the driver's pool that end a statement after this time, if the tools' `timeoutMs` does not. */
  timeOut?(ms: number): object
  /** Creates the tables on the primary, with one item for each key. */
  setUp(cluster: Cluster, keys: readonly string[]): Promise<void>
  /** Takes a list of keys. Returns `key` and `value`. */
  readonly read: string
  /** Takes a key and a value. Returns the replaced value as `prev`. */
  readonly write: string
  /** The same write, but its answer need not have a row. */
  readonly plainWrite: string
  /** Keeps a connection busy for half a second. */
  readonly occupy: string
  /** Makes a replica a primary. */
  readonly promote: readonly string[]
  /** Makes a replica stream from the replica at this port, until it is rebuilt. */
  cascade(cluster: Cluster, node: string, port: number): Promise<void>
  /** Opens a replication connection, as a backup tool does. Resolves to the function that closes it. */
  readLog(url: string): Promise<() => unknown>
  /** Whether a running primary can become a replica. */
  readonly demotes: boolean
}

const POSTGRES_WRITE = `
  WITH changed AS (UPDATE item SET value = $2 WHERE key = $1 RETURNING old.value AS prev),
    noted AS (INSERT INTO audit (value, key, prev) SELECT $2, $1, prev FROM changed)
  SELECT prev FROM changed`

const CASCADE_TIMEOUT_MS = 60_000

const postgres: Dialect = {
  // If a client becomes unreachable during a transaction, the server must release its locks.
  settings: { idle_in_transaction_session_timeout: '5s', tcp_user_timeout: '5s' },
  async setUp(cluster, keys) {
    await cluster.query('primary', 'CREATE TABLE item (key text PRIMARY KEY, value text)')
    await cluster.query('primary', 'CREATE TABLE audit (value text PRIMARY KEY, key text NOT NULL, prev text)')
    await cluster.query('primary', 'INSERT INTO item (key) SELECT unnest($1::text[])', [keys])
    // One router uses `latestByTable`. On servers without the extension, its reads wait for the commits to all tables.
    const extensions = await cluster.query('primary', "SELECT FROM pg_available_extensions WHERE name = 'pg_walinspect'")
    if (extensions.length > 0) await cluster.query('primary', tableLogGrantsFor(['public']))
  },
  read: 'SELECT key, value FROM item WHERE key = ANY($1)',
  write: POSTGRES_WRITE,
  plainWrite: POSTGRES_WRITE,
  occupy: 'SELECT pg_sleep(0.5)',
  promote: ['SELECT pg_promote()'],
  async cascade(cluster, node, port) {
    const [row] = await cluster.query<{ primary_conninfo: string }>(node, 'SHOW primary_conninfo')
    await cluster.query(node, `ALTER SYSTEM SET primary_conninfo = ${pg.escapeLiteral(`${row!.primary_conninfo} port=${port}`)}`)
    await cluster.query(node, 'SELECT pg_reload_conf()')
    const isMoved = async () =>
      (await cluster.query(node, 'SELECT FROM pg_stat_wal_receiver WHERE sender_port = $1', [port])).length > 0
    await until(isMoved, { timeoutMs: CASCADE_TIMEOUT_MS, describe: () => `${node} was a cascading standby` })
  },
  async readLog(connectionString) {
    const config = { connectionString, replication: 'true' }
    const tool = new pg.Client(config).on('error', () => {})
    await tool.connect()
    return () => tool.end()
  },
  demotes: false,
}

const MYSQL_SCHEMA = [
  'CREATE TABLE item (`key` varchar(99) PRIMARY KEY, value varchar(99))',
  'CREATE TABLE audit (value varchar(99) PRIMARY KEY, `key` varchar(99) NOT NULL, prev varchar(99))',
  'CREATE TRIGGER noted AFTER UPDATE ON item FOR EACH ROW INSERT INTO audit VALUES (NEW.value, NEW.`key`, OLD.value)',
  `CREATE FUNCTION replace_item(k varchar(99), v varchar(99)) RETURNS varchar(99) MODIFIES SQL DATA BEGIN
    UPDATE item SET value = v WHERE item.key = k;
    RETURN (SELECT prev FROM audit WHERE value = v);
  END`,
]

const mysql: Dialect = {
  settings: { innodb_lock_wait_timeout: '2', log_bin_trust_function_creators: 'ON' },
  // mysql2 has nothing like the `query_timeout` of pg. A COMMIT on a frozen server would wait until the server thaws.
  timeOut: ms => ({ stream: ({ config }: { config: Address }) => impatientSocket(config, ms) }),
  async setUp(cluster, keys) {
    for (const sql of MYSQL_SCHEMA) await cluster.query('primary', sql)
    await cluster.query('primary', 'INSERT INTO item (`key`) VALUES ?', [keys.map(key => [key])])
  },
  read: 'SELECT item.key, value FROM item WHERE item.key IN (?)',
  // An answer with rows carries no GTID, and one without rows does. So the two writes are captured in different ways.
  write: 'SELECT replace_item(?, ?) AS prev',
  plainWrite: 'UPDATE item JOIN (SELECT ? AS k) AS given ON item.key = given.k SET item.value = ?',
  occupy: 'SELECT SLEEP(0.5)',
  promote: ['STOP REPLICA', 'RESET REPLICA ALL', 'SET GLOBAL read_only = OFF'],
  async cascade(cluster, node, port) {
    const change = `/*!80000 CHANGE REPLICATION SOURCE TO SOURCE_PORT = ${port} */ /*M! CHANGE MASTER TO MASTER_PORT = ${port} */`
    for (const sql of ['STOP REPLICA', change, 'START REPLICA']) await cluster.query(node, sql)
    const isMoved = async () => {
      const [status] = await cluster.query(node, 'SHOW REPLICA STATUS')
      return /^Waiting for (source|master) to send event/.test(String(status!.Replica_IO_State ?? status!.Slave_IO_State))
    }
    await until(isMoved, { timeoutMs: CASCADE_TIMEOUT_MS, describe: () => `${node} was a cascading replica` })
    // A router's polls reuse a replica's source for this long.
    await sleep(REPLICATION_MS)
  },
  async readLog(url) {
    const tool = createConnection(url).on('error', () => {})
    await tool
      .promise()
      .query("SET @master_binlog_checksum = 'NONE', @source_binlog_checksum = 'NONE', @mariadb_slave_capability = 4")
    const fromStart = { serverId: 900, masterId: 0, filename: '', binlogPos: 4, flags: 0 }
    const driver = tool as unknown as { createBinlogStream(options: typeof fromStart): Readable }
    driver
      .createBinlogStream(fromStart)
      .on('error', () => {})
      .resume()
    return () => tool.destroy()
  },
  demotes: true,
}

interface Address {
  readonly host: string
  readonly port: number
}

/** A socket that fails when a request has had no answer for `ms`. */
function impatientSocket({ host, port }: Address, ms: number): Socket {
  const socket = connect({ host, port, noDelay: true, timeout: ms })
  let answered = 0
  socket.on('data', () => {
    answered = socket.bytesWritten
  })
  socket.on('timeout', () => {
    if (socket.bytesWritten > answered) socket.destroy(Object.assign(new Error('no answer in time'), { code: 'ETIMEDOUT' }))
  })
  return socket
}

export const DIALECTS: Readonly<Record<EngineName, Dialect>> = { postgres, mysql, mariadb: mysql }
