/** What the tools (`verify`, `chaos` and the other commands) need from a kind of database. Outside this folder they name none. */

import type { Stats } from '../../core/events/stats.ts'
import type { Role } from '../../core/position/timeline.ts'
import type { DatabaseConfig } from '../../database/database-config.ts'
import type { Session } from '../../modes/sessions/session/public-session.ts'
import type { SessionOptions, Tokens } from '../../modes/sessions/session/session.ts'
import type { TokenStore } from '../../modes/sessions/store/token-store.ts'
import type { Cluster, StartMysqlClusterOptions } from '../../testing/index.ts'

export const ENGINE_NAMES = ['postgres', 'mysql', 'mariadb'] as const
export type EngineName = (typeof ENGINE_NAMES)[number]

/** One server of a cluster. */
export interface VerifiedNode {
  /** The node's name in outcomes. */
  readonly name: string
  readonly url: string
}

export interface ToolEngine {
  readonly name: EngineName
  /** Starts a test cluster. `apply` is for MySQL and MariaDB only. */
  startCluster(options: Omit<StartMysqlClusterOptions, 'flavor'>): Promise<Cluster>
  /** How much of the primary's log a replica of a test cluster has. Only the numbers of one moment can be compared. */
  received(cluster: Cluster, replica: string): Promise<bigint>
  /** Checks URLs as `tidemark()` would, and gives the nodes the names that outcomes will have. Throws `ConfigurationError`. */
  nodesOf(urls: readonly string[]): VerifiedNode[]
  open(config: ToolConfig): Promise<ToolDatabase>
  /** For `ToolConfig.store`: keeps users' positions in a table of the database. */
  tokenStore(table?: string): StoreFactory
  /** A pool of the plain driver. It connects at the first query. */
  plainPool(url: string, options: PoolLimits): Promise<PlainPool>
  /** A query whose one row has the column `replica`, which is truthy unless the server takes writes. */
  readonly isReplicaSql: string
  /** Whether the server has refused a statement, so that it had no effect. */
  isRefusal(error: unknown): boolean
  /** The statements of a verification run that keeps its data under this name. */
  scratch(name: string): ScratchSql
  /** Watches the connections of `db`, whose pool has this name. The returned function makes the servers close the idle ones. */
  connectionCutter(db: ToolDatabase, name: string, nodes: readonly VerifiedNode[], query: NodeQuery): () => Promise<unknown>
  /** Reads the state of a node, and changes nothing. `undefined` for the primary. Throws `VerifyError` if rights are missing. */
  replicaControl(node: VerifiedNode): Promise<ReplicaControl | undefined>
}

export type StoreFactory = (query: never) => TokenStore
export type NodeQuery = <Row extends object>(node: string, sql: string, values?: readonly unknown[]) => Promise<readonly Row[]>

export interface PoolLimits {
  readonly max: number
  /** The name under which the servers list the connections. */
  readonly name?: string
  /** The time-out of statements. */
  readonly timeoutMs?: number
  readonly maxLifetimeSeconds?: number
  /** More options, as the driver's pool takes them. */
  readonly driverOptions?: object
}

export interface ToolConfig extends DatabaseConfig {
  readonly nodes: readonly (VerifiedNode & { readonly balanced?: boolean })[]
  readonly pool: PoolLimits
  readonly store?: StoreFactory
  readonly connectTimeoutMs?: number
  readonly waitForCatalog?: boolean
}

export interface PlainPool {
  query<Row extends object>(sql: string, values?: readonly unknown[]): Promise<readonly Row[]>
  close(): Promise<void>
}

/** Resolves to the driver's own result: see `rowsOf`. */
export interface Queryable<Options = never> {
  query(sql: string, values?: unknown[], options?: Options): Promise<unknown>
}

export interface ToolSession extends Session, Queryable<{ readonly cache?: string; readonly timeoutMs?: number }> {
  transaction<T>(work: (transaction: Queryable) => Promise<T>, options?: ToolTransactionOptions): Promise<T>
  put(key: string, value: object): void
  run<T>(work: () => T): T
}

interface ToolTransactionOptions {
  readonly readOnly?: boolean
  readonly isolationLevel?: 'repeatable read'
  readonly timeoutMs?: number
}

export interface ToolNodeStatus {
  readonly node: string
  readonly role: Role | undefined
  readonly usable: boolean
  readonly problem?: string | undefined
  readonly applied?: string | undefined
}

/** What the `Tidemark` objects of all engines have. */
export interface ToolDatabase {
  /** The driver's own kind of pool: see `promisePool`. */
  readonly pool: object
  readonly eventual: Queryable<{ readonly on: 'replica' }>
  readonly currentSession: ToolSession | undefined
  session(tokens?: Tokens, options?: SessionOptions): ToolSession
  stats(): Stats
  status(): readonly ToolNodeStatus[]
  wake(): Promise<void>
  close(): Promise<void>
}

/** `db.pool` with promises. mysql2's pool takes callbacks, and has a method that wraps it. */
export function promisePool({ pool }: Pick<ToolDatabase, 'pool'>): Queryable {
  return 'promise' in pool ? (pool as { promise(): Queryable }).promise() : (pool as Queryable)
}

/** The rows of a result of `pg` or of `mysql2`. */
export function rowsOf<Row>(result: unknown): readonly Row[] {
  const rows = Array.isArray(result) ? result[0] : (result as { readonly rows: unknown }).rows
  return Array.isArray(rows) ? rows : []
}

/** The two SQL statements that test users send. */
export interface KeyValueSql {
  /** Takes the key and the value. If it returns a row, that has `value`, and `prev`, the value before it. */
  readonly write: string
  /** Takes the key. Returns `value`. */
  readonly read: string
}

export interface ScratchSql extends KeyValueSql {
  /** What the run creates. */
  readonly kind: 'schema' | 'table'
  readonly create: string
  /** Names the publications that would include the table, if there are any. `query` runs on the primary. */
  publications?(query: PlainPool['query']): Promise<string | undefined>
  /** Why `create` has failed, and what to do. `undefined` if the error must speak for itself. */
  whyNotCreated(error: unknown): string | undefined
  /** Returns a row once `create` has been applied. */
  readonly exists: string
  /** Returns the `name` of everything of this kind whose name matches the regular expression that it takes. */
  readonly named: string
  readonly drop: string
  /** Returns `key` and `value`. If `write` returns no `prev`, this returns every value that was written, oldest first. */
  readonly everything: string
  readonly returnsPrev: boolean
  readonly storeTable: string
}

/** Makes one replica of a user's cluster lag. */
export interface ReplicaControl {
  /** Whether it applied nothing before the run. */
  readonly wasPaused: boolean
  /** What the other methods change, for people. */
  readonly changes: string
  /** The statements that do the work of `restore`. */
  readonly byHand: string
  delay(ms: number): Promise<void>
  pause(): Promise<void>
  resume(): Promise<void>
  restore(): Promise<void>
}
