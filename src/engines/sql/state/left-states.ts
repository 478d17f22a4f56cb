/**
 * Keeps the state that a checkout has left and not used, for the next statements of the same caller (`callers.ts`).
 *
 * **The problem.** On a plain pool, a script that checks out a client for each statement gets the same connection every time. A reset
 * in between would silently run its DELETE without its role, or outside its transaction. Checkout, SET and release are also what
 * correct code sends when it sets a tenant and then needs no query, so they cannot be refused.
 *
 * **The rule.** Such a checkout is not over: its caller's next checkout continues on its connection (`checkout-state.ts`). Nobody
 * else gets that connection before its reset.
 *
 * **The end.** The state ends with its request, or when the driver's pool would have closed an idle connection. If it is lost
 * earlier, as when others wait for the connection, a record of the loss takes its place, and the caller's next statement is refused.
 */
import type { OperatorLog } from '../../../core/events/operator-log.ts'
import { RecentMap } from '../../../core/support/recent-map.ts'
import type { Clock, Timer } from '../../../core/time/clock.ts'
import { type Caller, Callers } from './callers.ts'
import { COLLATION, hasHistory, isForScript, isOfTenant, TRANSACTION } from './names.ts'

/** A script's next statement comes at once, so this pause lets it continue even while others wait. */
const GRACE_MS = 10
/** How often the connections are checked while no statement comes. */
const SWEEP_MS = 100
const MAX_USED_NAMES = 1_000
const MAX_PER_CALLER = 100
const UNUSED =
  'a connection was released after nothing but a SET or the like, and Tidemark has removed that state before any statement used it. ' +
  'Send statements that belong together on one checked-out connection. For a setting of all connections, use the hook for new connections'

/** The members of `SqlHeldConnection` that matter between two checkouts. They are documented there. */
export interface LeftConnection {
  readonly onPrimary: boolean
  readonly inTransaction: boolean
  readonly isClosed: boolean
  readonly isWanted: boolean
  readonly keepsLocksThroughReset: boolean
  resetExceptLocks(): Promise<void>
  rest(giveUp: () => void): void
  wake(): void
  release(discard: boolean): void
}

export interface Repeated {
  readonly text: string
  readonly values: unknown
}

export interface Left {
  /** Each with the number of times that it must be ended. */
  readonly names: ReadonlyMap<string, number>
  /** `undefined` if the state has needed no connection to the primary so far. */
  readonly connection: LeftConnection | undefined
  /** The statements that make the part of the state which is not on that connection. */
  readonly repeated: readonly Repeated[]
  /** The statements that have made its settings. `undefined`: they cannot be repeated. */
  readonly settings: readonly Repeated[] | undefined
  /** The statements that have taken its locks. */
  readonly locks: readonly Repeated[]
  /** When the last of the state was made. */
  readonly madeAt: number
  /** Whether a statement has run with the state. */
  readonly wasUsed: boolean
  /** Whether a statement of its open transaction may have set a tenant unseen: see `hidden-state.ts`. */
  readonly mayHideTenant: boolean
  /** Whether the connection must lose all state but its locks before the next statement. Default false. */
  readonly needsReset?: boolean
  /** `unlocks`: the connection has a lock, but also a tenant that no other statement may get. `session`: it has this session's tenant. */
  readonly isFor: 'all' | 'session' | 'unlocks'
}

/** The names of state that is gone, although the caller may still rely on it. Each says whether making it again will do. */
export type Loss = Map<string, boolean>

interface Entry {
  readonly caller: Caller
  readonly since: number
  readonly left?: Left
  readonly loss?: Loss
}

export class LeftStates {
  readonly callers = new Callers(key => this.#byCaller.has(key))
  /** After this time, the driver's pool would have closed the connection. */
  idleMs = Number.POSITIVE_INFINITY
  /** Whether any checkout has ever left state. Until then, statements skip all of this. */
  isInUse = false
  /** The latest entry is the last one, and is taken first, as a plain pool would lend its connection. */
  readonly #byCaller = new WeakMap<object, readonly Entry[]>()
  readonly #withConnection = new Set<Entry>()
  readonly #used = new RecentMap<string, true>(MAX_USED_NAMES)
  readonly #clock: Clock
  readonly #log: OperatorLog
  readonly #isBusy: () => boolean
  /** The last time at which a checkout was seen. */
  #busyAt = Number.NEGATIVE_INFINITY
  #sweep: { readonly timer: Timer; readonly delayMs: number } | undefined
  #isClosed = false

  /** `isBusy`: whether any client is checked out. */
  constructor(clock: Clock, log: OperatorLog, isBusy: () => boolean) {
    this.#isBusy = isBusy
    this.#clock = clock
    this.#log = log
  }

  /** Whether the caller's next statement needs a checkout, because it may continue state or be refused. */
  concerns(caller: Caller): boolean {
    return this.#entriesOf(caller).length > 0
  }

  /** Removes and returns the state that the caller has left last. */
  take(caller: Caller, forUnlock: boolean): Left | undefined {
    const entry = this.#entriesOf(caller).findLast(({ left }) => left !== undefined && (left.isFor === 'unlocks') === forUnlock)
    this.#busyAt = this.#clock.now()
    if (entry === undefined) return undefined

    if (entry.left?.connection?.isClosed) {
      this.#drop(entry, true)
      return undefined
    }

    this.#remove(entry)
    return entry.left
  }

  /** The statements that have taken the locks on the caller's connections which run nothing but unlocks. */
  locksApart(caller: Caller): readonly Repeated[] {
    return this.#entriesOf(caller).flatMap(({ left }) => (left?.isFor === 'unlocks' ? left.locks : []))
  }

  /** Empty the result once the caller has been told, or has made that state again. */
  lossOf(caller: Caller): Loss | undefined {
    return this.#entriesOf(caller).findLast(({ loss }) => loss !== undefined)?.loss
  }

  keep(caller: Caller, left: Left): void {
    const entry = { caller, since: this.#clock.now(), left }
    this.#add(entry)
    if (this.#isClosed || caller.request?.end !== undefined) {
      this.#endWithRequest(entry)
      return
    }

    caller.request?.onEnd(this, () => {
      for (const each of this.#byCaller.get(caller.key) ?? []) this.#endWithRequest(each)
    })
    if (left.connection === undefined) return

    this.#withConnection.add(entry)
    left.connection.rest(() => this.#drop(entry, true))
    this.#sweepIn(GRACE_MS)
  }

  /** Refuses the caller's next statement, unless it makes this state itself. `mayBeRemade`: also a lock or a table. */
  lose(caller: Caller, names: Iterable<string>, mayBeRemade = false): void {
    const earlier = this.lossOf(caller)
    const loss: Loss = new Map(earlier)
    for (const name of names) loss.set(name, loss.get(name) !== false && (mayBeRemade || !hasHistory(name)))
    loss.delete(COLLATION)

    const replaced = this.#byCaller.get(caller.key)?.find(entry => earlier !== undefined && entry.loss === earlier)
    if (replaced !== undefined) this.#remove(replaced)
    if (loss.size > 0) this.#add({ caller, since: this.#clock.now(), loss })
  }

  /** Call it when a checkout has made this state and then used it. */
  noteUsed(names: Iterable<string>): void {
    for (const name of names) if (!this.#used.get(name)) this.#used.set(name, true)
  }

  /** Whether this is how the application sets up a checkout for a tenant, so that one without a query expects the reset. */
  isTenantSetup(names: Iterable<string>): boolean {
    const all = [...names]
    return all.some(isOfTenant) && all.every(name => this.#used.peek(name))
  }

  logUnused(): void {
    this.#log.once('dropped-state', UNUSED)
  }

  /** Resets all connections. Later checkouts leave nothing. */
  close(): void {
    this.#isClosed = true
    this.#sweep?.timer.cancel()
    this.callers.close()
    for (const entry of this.#withConnection) this.#drop(entry, true)
  }

  #entriesOf({ key, pool, session }: Caller): readonly Entry[] {
    // This statement may be about to wait for a connection.
    if (this.#withConnection.size > 0) this.#sweepIn(GRACE_MS)

    for (const entry of this.#byCaller.get(key) ?? []) {
      if (entry.loss?.size === 0 || this.#isIdle(entry)) this.#expire(entry)
    }

    // One request may run the jobs of several tenants, each in its own session.
    const isOfOtherSession = ({ caller, left }: Entry) =>
      left?.isFor !== 'all' && session !== undefined && (caller.session ?? session) !== session
    return this.#byCaller.get(key)?.filter(entry => entry.caller.pool === pool && !isOfOtherSession(entry)) ?? []
  }

  /** The work that a lock guards runs on other connections if its own runs nothing but unlocks. */
  #isIdle({ since, left }: Entry): boolean {
    const now = this.#clock.now()
    if (left?.isFor !== 'unlocks') return now - since >= this.idleMs

    if (this.#isBusy()) this.#busyAt = now
    return now - Math.max(since, this.#busyAt) >= this.idleMs
  }

  /** The COMMIT of a transaction that was rolled back would succeed, so it must be refused. */
  #expire(entry: Entry): void {
    this.#drop(entry, entry.left?.names.has(TRANSACTION) === true)
  }

  /**
   * A handler goes on after its client has disconnected, and may still write or commit after its response. It often unlocks only
   * then, which is accepted, and so is work without an ordinary setting such as a timeout.
   */
  #endWithRequest(entry: Entry): void {
    const { caller, left } = entry
    if (left === undefined) return

    const isFinal = caller.request?.end !== 'answered' || left.names.has(TRANSACTION)
    this.#drop(entry, isFinal)
    const guardsRows = (name: string) => isOfTenant(name) || hasHistory(name) || isForScript(name)
    if (!isFinal) this.lose(caller, left.names.keys().filter(guardsRows), true)
  }

  #add(entry: Entry): void {
    const entries = [...(this.#byCaller.get(entry.caller.key) ?? []), entry]
    this.isInUse = true
    this.#byCaller.set(entry.caller.key, entries)
    if (entries.length > MAX_PER_CALLER) this.#drop(entries[0]!, false)
  }

  #remove(entry: Entry): void {
    const { key } = entry.caller
    const others = this.#byCaller.get(key)?.filter(each => each !== entry) ?? []
    if (others.length > 0) this.#byCaller.set(key, others)
    else this.#byCaller.delete(key)

    if (this.#withConnection.delete(entry)) entry.left?.connection?.wake()
  }

  #drop(entry: Entry, isLoss: boolean): void {
    const { caller, left } = entry
    this.#remove(entry)
    if (left === undefined) return

    if (isLoss) this.lose(caller, left.names.keys())
    if (caller.continues !== 'all' && !left.names.has(COLLATION) && !left.wasUsed) this.logUnused()
    left.connection?.release(left.connection.isClosed)
  }

  #sweepIn(delayMs: number): void {
    if (this.#sweep !== undefined && this.#sweep.delayMs <= delayMs) return

    this.#sweep?.timer.cancel()
    this.#sweep = { timer: this.#clock.setTimer(() => this.#giveUpConnections(), delayMs), delayMs }
  }

  #giveUpConnections(): void {
    this.#sweep = undefined
    for (const entry of this.#withConnection) {
      if (this.#isIdle(entry)) this.#expire(entry)
      else if (entry.left?.connection?.isClosed) this.#drop(entry, true)
    }

    // Only the oldest one goes, because it may be enough for those who wait.
    const wanted = this.#withConnection.values().find(({ left }) => left?.connection?.isWanted)
    if (wanted !== undefined && this.#clock.now() - wanted.since >= GRACE_MS) this.#drop(wanted, true)
    if (this.#withConnection.size > 0) this.#sweepIn(wanted === undefined ? SWEEP_MS : GRACE_MS)
  }
}
