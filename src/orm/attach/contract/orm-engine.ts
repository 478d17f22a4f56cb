/** The contract between the adapters, which know an ORM, and `postgres.ts` and `mysql.ts`, which know a driver. */

import type { EngineNode, Lease } from '../../../core/engine/engine.ts'
import type { Destination, SqlNodeSpec } from '../../../engines/sql/config/node-specs.ts'
import type { SqlDatabase } from '../../../engines/sql/database.ts'
import type { DatabaseTypes } from '../../../engines/sql/dialect.ts'
import type { SharedNode } from '../../../engines/sql/two-pools.ts'
import type { AnyEngine, AttachOptions } from './options.ts'

/** The options that an ORM gives its driver for one connection. */
export type DriverOptions = Record<string | symbol, unknown>

/** A connection of `pg` or `mysql2`. Both take a text and a callback. */
export interface Connection {
  query(...args: unknown[]): unknown
  execute?(...args: unknown[]): unknown
}

export interface PoolLimits {
  readonly max: number
  readonly min: number
  readonly acquireMs: number
  readonly idleMs: number
  readonly loginMs?: number | undefined
  readonly lifetimeMs?: number | undefined
  readonly maxUses?: number | undefined
}

export interface OrmSettings {
  readonly primary: DriverOptions
  readonly replicas: readonly DriverOptions[]
  /** With the option `readers`: the settings of the instance that has supplied each of `replicas`. */
  readonly readers?: readonly OrmSettings[]
  /** With the option `readers`: the instance whose login the read pool has, if none supplies a replica. */
  readonly onlyReader?: OrmSettings | undefined
  /** What `setUp` sets because of the ORM's own options, by the names of `OrmEngine.settingsIn`. */
  readonly session?: { readonly 'time zone'?: string; readonly 'search path'?: string }
  /** Whether the driver's `types` or `typeCast` is the ORM's own, which it makes anew for each instance. */
  readonly hasOrmParsers?: boolean
  /** `undefined`: the ORM uses the driver's own pool, so the limits are among the driver's options. */
  readonly limits: PoolLimits | undefined
  /** Does what the ORM does with each new connection. Also called after each reset. `undefined`: it does nothing. */
  readonly setUp: ((connection: Connection) => Promise<void>) | undefined
  /**
   * The hooks that `setUp` would now apply, if the application can add more. Without any, a reset need not call `setUp`.
   * A list must not change once it has been returned.
   */
  setUpHooks?(): readonly unknown[]
}

/** One server of an attached database. */
export interface AttachedNode extends SharedNode, Pick<EngineNode, 'acquired'> {
  readonly spec: SqlNodeSpec
  /** Closes the idle connections now, and the others when they are released. The next request opens a new one. */
  endConnections(): void
}

interface ConnectionSetting {
  readonly shown: string
  /** The same for two values that mean the same. */
  readonly key: string
  /** Whether the value is the server's, and not the application's choice. */
  readonly isDefault?: boolean
  /** Whether a reader with another value than the first reader is accepted, with a warning. */
  readonly mayDiffer?: boolean
}

/** By the words that a message uses for each setting. */
export type ConnectionSettings = Readonly<Record<string, ConnectionSetting>>

interface CheckoutState {
  readonly isOnPrimary: boolean
}

export interface OrmEngine {
  /** Replaces a URL among the options by its parts, as the driver reads them. */
  withoutUrl(options: DriverOptions): DriverOptions
  /** Where the driver would connect with these options, which have no URL. */
  destinationOf(options: DriverOptions): Destination
  /** The settings among the options that shape a read's answer, by the words that a message uses for each. */
  settingsIn(options: DriverOptions): Record<string, string | undefined>
  /** Queries the settings that a hook may have changed. */
  settingsOn(lease: Lease): Promise<ConnectionSettings>
  /** The options of a driver's pool with the login and the limits of these settings' primary. */
  poolOptions(settings: OrmSettings, options: AttachOptions): DriverOptions
  /** Makes a database that has not started yet. Throws `ConfigurationError`. */
  create(settings: OrmSettings, options: AttachOptions): AdapterDatabase
  /** Starts a database from `create` again. Throws `ConfigurationError`. */
  reopen(db: AdapterDatabase, settings: OrmSettings, options: AttachOptions): void
  checkOut(pool: unknown): Promise<Connection>
  /** A cheaper stand-in for {@link checkOut}, if the ORM will send one statement. `undefined`: there is none now. */
  defer?(pool: unknown): Connection | undefined
  release(connection: Connection, discard: boolean): void
  /** The state of a connection from {@link checkOut}. */
  checkoutOf(connection: Connection): CheckoutState | undefined
  /** Cancels the running statement, on whichever server it runs. Needs no connection of the pool. */
  cancel(connection: Connection): Promise<void>
  /** Whether the error of a failed connect means that the time was up. */
  isTimeout(error: Error): boolean
}

/** An attached database with its inside. The application gets it as `AttachedDatabase`. */
export type AdapterDatabase = SqlDatabase<AnyEngine & DatabaseTypes>
