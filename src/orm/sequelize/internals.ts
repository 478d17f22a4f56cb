/** The members of Sequelize 6 and of `sequelize-pool` that the adapter uses. Sequelize documents few of them. */
import type { Connection } from '../attach/contract/orm-engine.ts'

export interface SequelizeConnection extends Connection {
  /** Set when the connection must not be used again. */
  _invalid?: boolean
}

/** The address, login and `dialectOptions` of one server. */
export type ServerConfig = Record<string, unknown>

export interface Pool {
  acquire(type?: string, useMaster?: boolean): Promise<SequelizeConnection>
  release(connection: SequelizeConnection): void
  destroy(connection: SequelizeConnection): Promise<void>
  drain(): Promise<unknown>
  destroyAllNow(): Promise<void>
}

export interface ServerPool extends Pool {
  readonly maxSize: number
  readonly minSize: number
  readonly acquireTimeoutMillis: number
  readonly idleTimeoutMillis: number
  readonly maxUsesPerResource: number
  readonly _draining: boolean
}

export interface ConnectionManager {
  readonly lib: object
  readonly config: ServerConfig & {
    readonly replication: false | { readonly write: ServerConfig; readonly read: readonly ServerConfig[] }
  }
  pool: Pool & { readonly write?: Pool }
  initPools(): void
  connect(config: ServerConfig): Promise<unknown>
}

export interface PostgresManager extends ConnectionManager {
  /** The parser for each type id. A refresh removes none, so one from a lagging replica does no harm. */
  readonly oidParserMap: Map<number, unknown>
  /** Loads the ids of enums, ranges and the types of extensions. */
  _refreshDynamicOIDs(connection?: Connection): Promise<void>
}

export function isForPostgres(manager: ConnectionManager): manager is PostgresManager {
  return '_refreshDynamicOIDs' in manager
}

export interface Query {
  readonly connection: SequelizeConnection
  readonly options: {
    readonly type?: string
    readonly useMaster?: boolean
    readonly transaction?: { readonly options?: { readonly readOnly?: boolean } } | null
  }
  run(sql: string, parameters?: unknown): Promise<unknown>
}

export interface Sequelize {
  readonly connectionManager: ConnectionManager
  readonly dialect: { Query: new () => Query }
  readonly options: {
    readonly dialect: string
    readonly native?: boolean
    readonly timezone: string
    readonly pool?: { readonly validate?: unknown }
    readonly hooks?: Readonly<Record<string, readonly unknown[]>>
    databaseVersion: string | 0
  }
  hasHook(name: string): boolean
  runHooks(name: string, ...args: unknown[]): Promise<void>
}

/** With `replication`, Sequelize has one pool for reads and one for writes, with equal limits. */
export function primaryPoolOf({ pool }: ConnectionManager): ServerPool {
  return (pool.write ?? pool) as ServerPool
}
