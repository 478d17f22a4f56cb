/** A lease: the use of one checked connection until it is given back. */
import type { Connection, ResultSetHeader } from 'mysql2'
import type { Lease as EngineLease } from '../../../core/execution/engine.js'
import type { Position } from '../../../core/position/position.js'
import { breaksConnection } from '../driver/driver-errors.js'
import { type Answer, answerTo, type Request } from '../driver/request.js'
import type { Wire } from '../driver/wire.js'
import type { StateUse } from '../statement/statement.js'
import type { Checked } from './check.js'

/** Bits of the server's status in each header. */
const IN_TRANSACTION = 1
const AUTOCOMMIT = 2

export interface Lease extends EngineLease {
  readonly connection: Connection
  readonly wire: Wire
  readonly checked: Checked
  /** Sends a statement. Never rejects. Notes what the server says that the statement has left. */
  send(request: Request): Promise<Answer>
  /**
   * To be called before each statement. After `leaves`, the connection is reset before its next lease. If the first
   * statement of a lease `reads` state, such as `LAST_INSERT_ID()`, it sees none of another `user`.
   */
  uses(state: StateUse, user?: unknown): void
  /** Resets the connection, and sets it up again. Statements that are sent meanwhile wait. If it fails, they fail. */
  reset(): Promise<void>
  /** Asks for a position that includes all that this connection has written or read. `undefined`: not known. Never rejects. */
  position(): Promise<Position | undefined>
  /**
   * For a caller who keeps the connection: `release` does nothing, and `position` asks on another connection. A question
   * on this one would change `FOUND_ROWS()`, `ROW_COUNT()` and `SHOW WARNINGS`.
   */
  kept(): Lease
}

/** What a lease needs of its pool. */
export interface LeaseHome {
  giveBack(lease: PooledLease, discard: boolean): void
  /** Asks the same life of the same server as `position` does. Rejects if there is no other connection to it. */
  positionElsewhere(incarnation: string): Promise<Position | undefined>
}

/** One object serves all leases of a connection. */
export class PooledLease implements Lease {
  readonly connection: Connection
  readonly wire: Wire
  readonly checked: Checked
  readonly incarnation: string
  readonly writes: string | undefined
  /** Whether anything may be left on the connection. */
  hasState = false
  /** Whether the last header has shown an open transaction, or that statements are not committed at once. */
  isUncommitted = false
  isNewLease = true
  freeSince = 0
  /** Who has used the connection since its last reset. */
  #user: unknown
  readonly #home: LeaseHome

  constructor(wire: Wire, checked: Checked, home: LeaseHome) {
    this.wire = wire
    this.connection = wire.connection
    this.checked = checked
    this.incarnation = checked.seen.incarnation
    this.writes = checked.writes
    this.#home = home
  }

  send(request: Request): Promise<Answer> {
    return answerTo(request, this.connection, this.#note)
  }

  readonly #note = ({ error, rows, fields }: Answer): void => {
    if (error !== undefined && breaksConnection(error)) this.wire.isBroken = true
    // Plain rows have no header. Several results have a list of fields for each, or none.
    if (Array.isArray(fields) && !Array.isArray(fields[0]) && fields[0] !== undefined) return
    for (const header of (Array.isArray(rows) ? rows : [rows]) as (ResultSetHeader | undefined)[]) {
      if (header?.serverStatus === undefined) continue
      this.isUncommitted = (header.serverStatus & (IN_TRANSACTION | AUTOCOMMIT)) !== AUTOCOMMIT
      if (header.stateChanges?.trackStateChange) this.hasState = true
    }
  }

  uses(state: StateUse, user: unknown = Symbol()): void {
    if (this.isNewLease) {
      if (state === 'reads' && this.#user !== undefined && this.#user !== user) this.reset().catch(() => {})
      this.isNewLease = false
      this.#user = this.#user === undefined || this.#user === user ? user : SEVERAL
    }
    if (state === 'leaves') this.hasState = true
  }

  reset(): Promise<void> {
    this.hasState = this.isUncommitted = false
    if (this.isNewLease) this.#user = undefined
    return this.checked.reset()
  }

  position(): Promise<Position | undefined> {
    return this.wire.isBroken ? Promise.resolve(undefined) : this.checked.position().catch(() => undefined)
  }

  kept(): Lease {
    const { connection, wire, checked, incarnation, writes } = this
    const kept: Lease = {
      ...{ connection, wire, checked, incarnation, writes },
      send: request => this.send(request),
      uses: (state, user) => this.uses(state, user),
      reset: () => this.reset(),
      position: () => (wire.isBroken ? this.position() : this.#home.positionElsewhere(incarnation).catch(() => this.position())),
      kept: () => kept,
      release: () => {},
    }
    return kept
  }

  release(discard = false): void {
    this.isNewLease = true
    this.#home.giveBack(this, discard)
  }
}

const SEVERAL = Symbol('several users')
