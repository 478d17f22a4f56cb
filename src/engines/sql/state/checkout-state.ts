/**
 * Follows the state of one checkout, and decides at its release whether that stays with the caller (`left-states.ts`).
 *
 * - A checkout that has only left state hands it on. One that has continued such state hands on what has not ended.
 * - State that a checkout has made and then used is reset.
 * - A tenant's state never continues where the caller may be the jobs of several tenants. Their calls look just like a script's. If
 *   checkouts are known to set a tenant in this way and then use it, the state is dropped. Otherwise it counts as lost.
 * - A reset removes everything. So if a job's state must go, the state that the checkout has continued is lost too. Only settings can
 *   be made again, and a lock can stay on a connection that runs nothing but unlocks from then on. A pool of one has no
 *   other connection for the work, so PostgreSQL's reset spares the lock there. MySQL has no such reset.
 * - A trigger, a view or computed SQL may set a tenant, too (`hidden-state.ts`). Most do not, so in an open transaction that reset
 *   waits for the transaction's end, unless the code is known to make a setting.
 */
import { isDeepStrictEqual } from 'node:util'
import { ConfigurationError } from '../../../core/support/errors.ts'
import type { SqlTypes } from '../statement/sql-types.ts'
import { asOfNow, type Caller } from './callers.ts'
import { hiddenStateOf, waitForCatalog } from './hidden-state.ts'
import type { Left, LeftConnection, Loss, Repeated } from './left-states.ts'
import {
  COLLATION,
  endsWithTransaction,
  hasHistory,
  includes,
  isOfTenant,
  isRepeatable,
  LOCK,
  mayRelyOn,
  NEXT_TRANSACTION,
  TRANSACTION,
  UNKNOWN_TENANT,
} from './names.ts'
import { lockCountOf, type StateChange, type StateHost, stateChangeOf } from './state-change.ts'
import type { HiddenState } from './state-reader.ts'

/** Nothing else would end {@link COLLATION}, and a worker that begins with a migration would never read from a replica. */
const COLLATION_MS = 10_000
const MAX_REPEATED = 100
const NO_STATEMENTS: readonly Repeated[] = []
const LOST =
  'an earlier statement has left a role, a setting, a lock or a transaction on a connection that was released and has been reset since, ' +
  'so this statement would run without it. Send statements that belong together on one checked-out connection'

/** Such a statement's state has a name, so it is not hidden. */
const isAboutState = ({ isOnly, writes, computes }: StateChange): boolean => isOnly && !writes && !computes

/** What a checkout has at its release. */
export interface Released {
  readonly connection: LeftConnection | undefined
  /** Whether the application or an error has ended the connection. A plain pool loses the state then, too. */
  readonly isEnded: boolean
  /** Statements that were answered, and are held back for the next transaction. */
  readonly unsent: readonly string[]
}

export class CheckoutState<T extends SqlTypes> {
  readonly #statements: StateHost<T>
  #caller: Caller | undefined
  #earlier: Left | undefined
  /** What the checkout has not taken over yet from the earlier one. */
  #pending: 'all' | 'repeated' | undefined
  #needsReset = false
  #loss: Loss | undefined
  /** All state that the checkout has, and the part that it has made itself. Most checkouts need neither. */
  #names: Map<string, number> | undefined
  #own: Set<string> | undefined
  #repeated: readonly Repeated[] | undefined
  #locks: readonly Repeated[] = NO_STATEMENTS
  #settings: readonly Repeated[] | undefined = NO_STATEMENTS
  /** Those of {@link #settings} by which this checkout has made a setting. */
  #ownSettings: readonly Repeated[] = NO_STATEMENTS
  /** Whether a statement may have ended a setting of the earlier checkout. */
  #hasEndedSetting = false
  /** What the statements so far may have left unseen, with and without the last one. */
  #hidden: HiddenState = 'none'
  #hiddenBefore: HiddenState = 'none'
  #isUsed = false

  /** Like a plain pool, this chooses the connection at the checkout, so a client that is out already gets no later state. */
  constructor(statements: StateHost<T>, caller: Caller | undefined, isForUnlock: boolean) {
    this.#statements = statements
    this.#caller = caller
    if (caller === undefined || !statements.left.isInUse) return

    this.#earlier = statements.left.take(caller, isForUnlock)
    this.#pending = this.#earlier && 'all'
    this.#needsReset = this.#earlier?.needsReset === true
    this.#loss = statements.left.lossOf(caller)
    this.#names = this.#earlier && new Map(this.#earlier.names)
    this.#repeated = this.#earlier?.repeated
    this.#locks = this.#earlier?.locks ?? NO_STATEMENTS
    if (this.#earlier !== undefined) this.#settings = this.#earlier.settings
    if (this.#earlier?.mayHideTenant) this.#hidden = 'possible'
  }

  /** Whether nothing that the checkout does can stay with its caller any more. */
  get isSettled(): boolean {
    return this.#caller === undefined || (this.#isUsed && this.#earlier === undefined)
  }

  /** Call it in the client's queue, before {@link takeConnection}. Returns a promise, once, if a job's state must go first. */
  resetConnection(): Promise<void> | undefined {
    if (!this.#needsReset) return undefined

    this.#needsReset = false
    return this.#earlier?.connection?.resetExceptLocks().then(() => this.#loseIfClosed())
  }

  /** A failed reset has closed the connection. Applications retry after a connection error, and would then work without the lock. */
  #loseIfClosed(): void {
    const [earlier, caller] = [this.#earlier, this.#caller]
    if (caller === undefined || !earlier?.connection?.isClosed) return

    const { left } = this.#statements
    left.lose(caller, earlier.names.keys())
    earlier.connection.release(true)

    this.clear()
    this.#earlier = undefined
    this.#locks = this.#settings = NO_STATEMENTS
    this.#loss = left.lossOf(caller)
  }

  /** Returns the earlier checkout's connection, once. */
  takeConnection(): LeftConnection | undefined {
    if (this.#pending !== 'all') return undefined

    this.#pending = 'repeated'
    return this.#earlier?.connection
  }

  /** Returns the statements that must run before the checkout's first one, once. */
  takeRepeated(): readonly Repeated[] | undefined {
    if (this.#pending === undefined) return undefined

    this.#pending = undefined
    return this.#earlier?.repeated.length ? this.#earlier.repeated : undefined
  }

  /** Call it before {@link before}. Returns a promise if the catalog may yet spare the continued state a reset. It never rejects. */
  whenJudged(text: string | undefined, inTransaction: boolean): Promise<unknown> | undefined {
    if (!this.#isAmongJobs || text === undefined || this.#hidden !== 'none') return undefined

    const statements = this.#statements
    const outlastsReset = this.#names === undefined || (this.#settings !== undefined && this.#names.keys().every(isRepeatable))
    if (outlastsReset || hiddenStateOf(statements, text) !== 'possible') return undefined
    return isAboutState(stateChangeOf(statements, text, undefined, true))
      ? undefined
      : waitForCatalog(statements, text, inTransaction)
  }

  /** Call it before each statement, and pass a result to {@link after}. Throws if the statement would lack lost state. */
  before(text: string | undefined, values: unknown, inTransaction: boolean): StateChange | undefined {
    const isContinued = this.#earlier !== undefined
    const found = stateChangeOf(this.#statements, text, values, isContinued)
    // A ROLLBACK may bring back what the statement ends, so that state stays with the caller.
    const mayComeBack = inTransaction && found.ends.length > 0 && this.#statements.stateReader.syntax.isTransactional
    const change = mayComeBack ? { ...found, ends: found.ends.filter(end => includes(end, LOCK)) } : found
    if (this.#loss !== undefined) this.#refuseIfLost(this.#loss, change, text)

    this.#hiddenBefore = this.#hidden
    if (this.#isAmongJobs && this.#hidden !== 'known' && !isAboutState(change)) this.#noteHidden(text)
    if (inTransaction && found.makes.concat(found.ends).some(isRepeatable)) this.#settings = undefined
    this.#noteEnds(found.ends)

    // A lookup is not worth a query in each transaction that begins with a call.
    const mayBeOnly = change.isOnly || (change.unknown.length > 0 && (isContinued || !inTransaction))
    if (!mayBeOnly) this.noteUse(change.makes)
    return this.isSettled ? undefined : change
  }

  /**
   * Whether the statement must run on the connection that only holds the caller's lock. Throws if it takes that lock again, because
   * it would wait for its own caller here, and there it would share the lock with other jobs.
   */
  unlocksElsewhere(sent: Repeated, { isOnly, makes, ends }: StateChange): boolean {
    const isAboutLock = isOnly && [...makes, ...ends].some(name => includes(name, LOCK)) && !this.#names?.has(LOCK)
    const locks = isAboutLock && this.#caller !== undefined ? this.#statements.left.locksApart(this.#caller) : []
    if (locks.some(lock => isDeepStrictEqual(lock, sent))) throw this.#refusal()
    return locks.length > 0 && makes.length === 0
  }

  /** Call it when the statement has succeeded. Returns a promise if its routines must be looked up first. A stream has no `result`. */
  after(sent: Repeated, change: StateChange, result: T['result'] | undefined, lease?: T['lease']): Promise<void> | undefined {
    // A handler may answer and start a job at once. That job's state did not exist when the request ended.
    if (this.#names === undefined) this.#caller &&= asOfNow(this.#caller)
    if (change.unknown.length === 0 || lease === undefined) return void this.#apply(sent, change, result)

    const lookingUp = this.#statements.stateReader.lookUp(sent.text, lease)
    return lookingUp.then(() => this.#apply(sent, stateChangeOf(this.#statements, sent.text, sent.values, true), result))
  }

  /** Call it for a statement that has failed, too. `makes`: what the statement may leave beside its work. */
  noteUse(makes: readonly string[] = []): void {
    this.#noteOwn(makes)
    if (!this.#isUsed && this.#own !== undefined) this.#statements.left.noteUsed(this.#own)
    this.#isUsed = true
  }

  /** Call it when the application has reset the connection itself. */
  clear(): void {
    this.#names = this.#own = this.#repeated = this.#pending = undefined
  }

  /** Returns what stays with the caller. `undefined`: nothing, so the connection must be reset. */
  release(released: Released): { readonly caller: Caller; readonly state: Left } | undefined {
    const caller = this.#caller
    const state = caller && this.#stateAt(caller, released)
    return state && { caller, state }
  }

  #stateAt(caller: Caller, { connection, isEnded, unsent }: Released): Left | undefined {
    const [earlier, names] = [this.#earlier, this.#names]
    if (this.#pending === 'all') return earlier
    if (names === undefined || isEnded || (earlier?.connection ?? connection) !== connection) return undefined

    const onPrimary = connection?.onPrimary ? connection : undefined
    if (this.#pending === 'repeated') return earlier && { ...earlier, connection: onPrimary }

    const own = this.#forgetEnded(names, connection?.inTransaction === true)
    if (names.size === 0) return undefined
    if (this.#mustReset(caller, own, connection)) return this.#afterReset(caller, names, own, connection)

    const mayHideTenant = this.#hidden !== 'none' && onPrimary !== undefined
    const isResetDue = mayHideTenant && (this.#hidden === 'known' || !onPrimary.inTransaction)
    if (isResetDue) return this.#afterReset(caller, names, own, connection)

    const now = this.#statements.executor.clock.now()
    const madeAt = earlier === undefined || own.length > 0 ? now : earlier.madeAt
    if (names.size === 1 && names.has(COLLATION) && now - madeAt > COLLATION_MS) return undefined

    const repeated = onPrimary ? unsent.map(text => ({ text, values: undefined })) : (this.#repeated ?? [])
    const isFor = own.some(isOfTenant) ? 'session' : (earlier?.isFor ?? 'all')
    const wasUsed = this.#isUsed || earlier?.wasUsed === true
    return {
      names,
      connection: onPrimary,
      repeated,
      settings: this.#settings,
      locks: this.#locks,
      madeAt,
      wasUsed,
      mayHideTenant,
      isFor,
    }
  }

  /** Whether the checkout continues state, and the next one may be another tenant's job. */
  get #isAmongJobs(): boolean {
    return this.#earlier !== undefined && this.#caller?.continues === 'except-tenant'
  }

  /** Moves the continued settings from `names` to a record without a connection, whose next checkout makes them again. */
  #takeSettings(earlier: Left, names: Map<string, number>, own: readonly string[]): Left | undefined {
    const kept = new Map(names.entries().filter(([name]) => isRepeatable(name) && !own.includes(name)))
    // The job's own settings end here, so it does not matter if they cannot be repeated.
    const continued = this.#hasEndedSetting ? undefined : earlier.settings
    const settings = this.#settings?.filter(each => !this.#ownSettings.includes(each)) ?? continued
    if (kept.size === 0 || settings === undefined) return undefined

    for (const name of kept.keys()) names.delete(name)
    const again = { names: kept, connection: undefined, repeated: settings, settings, locks: NO_STATEMENTS }
    return { ...earlier, ...again, wasUsed: true, mayHideTenant: false }
  }

  #noteHidden(text: string | undefined): void {
    const hidden = hiddenStateOf(this.#statements, text)
    if (hidden !== 'none') this.#hidden = hidden
  }

  /** Corrects {@link #noteHidden} by the statement's answer, and by the routines that have been looked up since. */
  #reviseHidden({ text }: Repeated, change: StateChange, result: T['result'] | undefined): void {
    const statements = this.#statements
    const { syntax } = statements.stateReader
    if (isAboutState(change)) this.#hidden = this.#hiddenBefore
    else if (result !== undefined && syntax.showsHiddenState?.(statements.classify(text), result)) this.#hidden = 'known'
  }

  #noteSettings(sent: Repeated, { makes, ends, isOnly, writes }: StateChange): void {
    const names = [...makes, ...ends]
    if (this.#settings === undefined || !names.some(isRepeatable)) return

    const canRepeat = isOnly && !writes && names.every(isRepeatable) && this.#settings.length < MAX_REPEATED
    this.#settings = canRepeat ? [...this.#settings, sent] : undefined
    if (canRepeat && makes.length > 0) this.#ownSettings = [...this.#ownSettings, sent]
  }

  #noteEnds(ends: readonly string[]): void {
    if (this.#earlier === undefined) return

    const settings = this.#earlier.names.keys().filter(isRepeatable)
    this.#hasEndedSetting ||= settings.some(name => ends.some(end => includes(end, name)))
  }

  #noteOwn(makes: readonly string[]): void {
    if (makes.length > 0) this.#own = new Set([...(this.#own ?? []), ...makes])
  }

  #refuseIfLost(loss: Loss, change: StateChange, text: string | undefined): void {
    for (const [name, mayBeRemade] of loss) {
      const isUndone = change.isOnly && mayBeRemade && change.ends.some(end => includes(end, name))
      if (isUndone || (change.rollsBack && endsWithTransaction(name))) loss.delete(name)
    }

    const isFinal = loss.values().some(mayBeRemade => !mayBeRemade)
    if (change.rollsBack || (change.isOnly && !change.writes && !isFinal)) return

    const lacks = loss.keys().some(name => !this.#names?.has(name) && !change.makes.includes(name) && mayRelyOn(name, text))
    const isExpected = this.#caller?.continues !== 'all' && this.#statements.left.isTenantSetup(loss.keys())
    this.#loss = undefined
    loss.clear()
    if (isFinal || (lacks && !isExpected)) throw this.#refusal()
  }

  #refusal(): Error {
    const error = new ConfigurationError(LOST)
    this.#statements.executor.log.once('lost-state', `a statement was refused: ${LOST}`, error)
    return error
  }

  #apply(sent: Repeated, change: StateChange, result: T['result'] | undefined): void {
    if (this.#hidden !== 'none') this.#reviseHidden(sent, change, result)
    this.#names ??= new Map()
    const names = this.#names
    const heldLocks = names.get(LOCK) ?? 0
    for (const name of names.keys()) if (change.ends.some(end => end !== LOCK && includes(end, name))) names.delete(name)

    const rows = () => (result === undefined ? [] : this.#statements.rowsOf(result))
    const taken = lockCountOf(change.makes, rows)
    const locks = (names.has(LOCK) ? heldLocks : 0) + taken - lockCountOf(change.ends, rows)
    const makes = change.makes.filter(name => name !== LOCK || taken > 0)
    for (const name of makes) names.set(name, 1)
    if (makes.includes(TRANSACTION)) names.delete(NEXT_TRANSACTION)
    this.#noteOwn(makes)
    const isFirstJob = this.#earlier === undefined && this.#caller?.continues === 'except-tenant'
    if (isFirstJob && change.isOnly && change.computes && makes.length > 0) this.#noteOwn([UNKNOWN_TENANT])
    if (locks > 0) names.set(LOCK, locks)
    else names.delete(LOCK)
    this.#noteSettings(sent, change)
    this.#noteEnds(change.ends)
    if (taken > 0) this.#locks = [...this.#locks, sent].slice(-MAX_REPEATED)

    if (change.isOnly) this.#repeated = [...(this.#repeated ?? []), sent].slice(-MAX_REPEATED)
    else this.noteUse()
  }

  /** Removes from `names` what has ended or has been used by its maker. Returns what the checkout has made, if it may still be there. */
  #forgetEnded(names: Map<string, number>, inTransaction: boolean): string[] {
    const lasts = (name: string) => inTransaction || !endsWithTransaction(name)
    const own = [...(this.#own ?? [])].filter(lasts)

    // Without autocommit, any statement begins a transaction.
    if (inTransaction && this.#earlier !== undefined) names.set(TRANSACTION, 1)
    for (const name of names.keys()) {
      const isStillNeeded = (name === LOCK || name === TRANSACTION) && this.#earlier?.names.has(name)
      const isSpent = this.#isUsed && own.includes(name) && !isStillNeeded
      if (!lasts(name) || isSpent) names.delete(name)
      // It has no name from now on, but the next job must not find it.
      if (isSpent && this.#isAmongJobs && this.#hidden === 'none') this.#hidden = 'possible'
    }
    return own
  }

  #mustReset({ continues }: Caller, own: readonly string[], connection: LeftConnection | undefined): boolean {
    if (continues === 'nothing') return true

    const hadName = (name: string) => this.#earlier?.names.has(name) === true
    const isAbandoned = this.#isUsed && own.includes(TRANSACTION) && !hadName(TRANSACTION)
    // A search path that travels without a connection is the one that connections have anyway.
    const hasNewTenant = connection !== undefined && own.some(name => isOfTenant(name) && !hadName(name))
    if (continues === 'except-tenant') return isAbandoned || hasNewTenant

    // The end of the caller's transaction brings the reset.
    return isAbandoned || (hasNewTenant && this.#isUsed && !(hadName(TRANSACTION) && connection.inTransaction))
  }

  /** Records what the reset takes from the caller. Returns a lock for which the connection stays after all. */
  #afterReset(
    caller: Caller,
    names: Map<string, number>,
    own: readonly string[],
    connection: LeftConnection | undefined,
  ): Left | undefined {
    const { left } = this.#statements
    const earlier = this.#earlier
    const isIdle = connection?.inTransaction === false
    const settings = earlier !== undefined && isIdle && this.#isAmongJobs ? this.#takeSettings(earlier, names, own) : undefined

    const locks = earlier?.names.has(LOCK) && isIdle ? names.get(LOCK) : undefined
    if (locks !== undefined) names.delete(LOCK)

    const staysInUse = locks !== undefined && this.#isAmongJobs && connection?.keepsLocksThroughReset === true
    if (settings !== undefined && !staysInUse) left.keep(caller, settings)

    const groups = Map.groupBy(names.keys(), name => own.includes(name) && !earlier?.names.has(name))
    for (const [isNew, group] of groups) {
      const isExpected = left.isTenantSetup(group) && (isNew || !group.some(hasHistory))
      // A setting at startup may be followed only by requests, which are never refused for it.
      if (isExpected || isNew) left.logUnused()
      if (!isExpected) left.lose(caller, group, isNew)
    }

    if (earlier === undefined || locks === undefined) return undefined
    if (!staysInUse) return { ...earlier, names: new Map([[LOCK, locks]]), connection, repeated: [], isFor: 'unlocks' }

    const repeated = settings?.repeated ?? NO_STATEMENTS
    const kept = { names: new Map(settings?.names).set(LOCK, locks), connection, repeated, settings: repeated }
    return { ...earlier, ...kept, wasUsed: true, mayHideTenant: false, needsReset: true }
  }
}
