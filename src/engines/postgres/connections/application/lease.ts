/** A lease: the use of one checked connection until it is given back. */

import type { Lease as EngineLease } from '../../../../core/engine/engine.ts'
import type { Role } from '../../../../core/position/timeline.ts'
import { type Connection, setPipelined } from '../../driver/driver.ts'
import type { InternalQueries } from '../../server/internal-queries.ts'
import type { ServerIdentity } from '../../server/position-query.ts'
import { isCleanUpIntact } from '../../server/reset-statements.ts'
import type { SearchPath, StateUse } from '../../statement/index.ts'
import type { SequenceUse } from '../../statement/text/session-use.ts'
import type { Pooler } from '../identify/pooler.ts'
import type { TrackedParameters } from '../identify/tracked-parameters.ts'
import { forgetSequences, noteReset } from './reset-connection.ts'

/** A checked connection. `release` gives it back. */
export interface Lease extends EngineLease {
  readonly connection: Connection
  readonly identity: ServerIdentity
  /**
   * In which schemas the server looks for a name without a schema (`search_path`). Through a pooler: as it was when
   * the connection was checked.
   */
  readonly searchPath: SearchPath
  /** The SQL that asks the server for its identity and its position. The text depends on the rights of the role. */
  readonly internalQueries: InternalQueries
  /** The pooler that the connection leads through, if any. Each statement may then reach another server, see `pooler.ts`. */
  readonly pooler: Pooler | undefined
  /** See {@link Tag.preparesCleanUp}. Default false. */
  readonly preparesCleanUp?: boolean
  /** Asks again which server the connection leads to, and for its position. Rejects when there is no answer. */
  renew(): Promise<unknown>
  /**
   * To be called before the application itself gets the connection, for example by `pool.connect()`. `pipeline`:
   * whether the application has asked the driver to pipeline.
   */
  lend(pipeline: boolean): void
  /**
   * To be called before a statement that may read or leave state on the connection: settings, locks, temporary
   * tables. The state is cleared before the next user gets the connection.
   */
  uses(state: StateUse): void
  /**
   * To be called before each statement. Clears earlier users' values of `lastval()` and `currval()` if the statement may read
   * them. A reset does not, because that also drops the ids that the session has cached: with CACHE 100, 99 of every 100.
   */
  usesSequences(use: SequenceUse): void
  /** To be called if the last statement's own request has reset the connection. A lease that a client keeps lacks this. */
  wasReset?(rows: readonly unknown[]): void
  /** See the members of `SqlHeldConnection` with these names. A lease that a client keeps lacks both. */
  readonly keepsLocksThroughReset?: boolean
  resetExceptLocks?(): Promise<void>
}

/** What Tidemark's position queries need of a connection. */
export type OwnLease = Pick<Lease, 'connection' | 'identity' | 'incarnation' | 'internalQueries' | 'pooler'>

/** The facts that `ConnectionCheck` has found out about a connection, and the state that its users have left there. */
export interface Tag {
  identity: ServerIdentity
  role: Role
  writes: string | undefined
  internalQueries: InternalQueries
  pooler: Pooler | undefined
  /** Only through a pooler. */
  readonly parameters: TrackedParameters | undefined
  /** Only through a pooler: see `planPooledReset`. */
  readonly resetPlan: readonly string[] | undefined
  broken: boolean
  /** As long as this promise is pending, the connection stays open and does not go back to the pool. */
  ending?: Promise<void>
  /** What kind of state the present caller may have left on the connection. */
  leftState: StateUse
  /**
   * Whether `lastval()` and `currval()` may still return values of earlier users. These values are cleared only
   * before a statement that may read them.
   */
  hasOldSequences: boolean
  /**
   * Whether the queries of the guard and the reset are prepared. Not through a pooler, and not once the application has dropped
   * or replaced them: it would probably do so again, and each time costs an error in the server's log and a round trip.
   */
  preparesCleanUp: boolean
  /** Whether the setup has been repeated after a reset. */
  isSetUpAgain?: boolean
  readonly openedAt: number
  /** When the connection was opened, or when its last reset began. */
  cleanAt: number
  /** When the last caller gave the connection back. */
  idleSince?: number
}

/** The connections of one server, to which a lease belongs. */
interface Home {
  check(connection: Connection): Promise<Tag>
  release(lease: PooledLease, discard: boolean): void
  readonly keepsLocksThroughReset: boolean
  resetExceptLocks(connection: Connection): Promise<void>
}

export class PooledLease implements Lease {
  readonly connection: Connection
  readonly tag: Tag
  /** When the connection left the pool. During a shutdown, when its present user got it. */
  leasedAt: number
  /** Whether the connection is closed at its release, whatever its user says. */
  isSpoiled = false
  /** Whether the reset has travelled with the last statement. */
  isReset = false
  readonly #home: Home
  #pipelined: boolean | undefined
  /** Whether the present user may have advanced a sequence. Nothing is cleared then, because users must see their own values. */
  #hasOwnSequences = false

  constructor(connection: Connection, tag: Tag, leasedAt: number, home: Home) {
    this.connection = connection
    this.tag = tag
    this.leasedAt = leasedAt
    this.#home = home
  }
  get identity(): ServerIdentity {
    return this.tag.identity
  }
  get searchPath(): SearchPath {
    return this.tag.identity.searchPath
  }
  get incarnation(): string {
    return this.tag.identity.incarnation
  }
  get writes(): string | undefined {
    return this.tag.writes
  }
  get internalQueries(): InternalQueries {
    return this.tag.internalQueries
  }
  get pooler(): Pooler | undefined {
    return this.tag.pooler
  }
  get preparesCleanUp(): boolean {
    return this.tag.preparesCleanUp
  }
  renew(): Promise<unknown> {
    return this.#home.check(this.connection)
  }
  uses(state: StateUse): void {
    const { tag } = this
    this.isReset = false
    if (state !== 'none' && tag.leftState !== 'any') tag.leftState = state
  }
  usesSequences({ readsSequences, advancesSequences }: SequenceUse): void {
    const { tag } = this
    if (readsSequences && tag.hasOldSequences && !this.#hasOwnSequences && this.#keepsSession) {
      forgetSequences(this.connection)
      tag.hasOldSequences = false
    }
    this.#hasOwnSequences ||= advancesSequences && tag.role !== 'replica'
  }
  /** Whether two requests reach the same database session. */
  get #keepsSession(): boolean {
    return this.tag.pooler?.mode !== 'transaction' || this.connection.getTransactionStatus?.() !== 'I'
  }
  wasReset(rows: readonly unknown[]): void {
    if (this.preparesCleanUp && !isCleanUpIntact(rows)) return

    this.isReset = this.connection.getTransactionStatus?.() === 'I' && noteReset(this.connection, rows).length === 0
  }
  get keepsLocksThroughReset(): boolean {
    return this.tag.pooler === undefined && this.#home.keepsLocksThroughReset
  }
  resetExceptLocks(): Promise<void> {
    return this.#home.resetExceptLocks(this.connection)
  }
  lend(pipeline: boolean): void {
    // A connection with state may pass from one checkout to the next.
    const before = setPipelined(this.connection, pipeline)
    this.#pipelined ??= before
  }
  release(discard = false): void {
    // With `discard` the connection must not pipeline again: the driver would finish all pending work before it
    // closes it.
    if (!discard && this.#pipelined !== undefined) setPipelined(this.connection, this.#pipelined)
    this.#pipelined = undefined
    this.tag.hasOldSequences ||= this.#hasOwnSequences
    this.#hasOwnSequences = false
    this.#home.release(this, discard || this.isSpoiled)
  }
}

export type LeaseCallback<L extends Lease = Lease> = (error: unknown, lease: L | undefined) => void
