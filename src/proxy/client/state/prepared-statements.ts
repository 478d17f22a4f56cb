/**
 * The statements that a client has prepared by the protocol.
 *
 * **The danger.** PostgreSQL fixes a statement's parameter types and literals at its first Parse. After a migration or a
 * SET, the same Parse message means something else: a binary `bigint` is read as a `double precision`.
 *
 * **The rule.** The server that prepares a statement first describes it. A copy on another server names those parameter
 * types, and must have those columns. A replica gets a copy of a statement with literals only while no setting has changed
 * by which they were read.
 *
 * **The primary catches up before it runs anything.** Its next statement may change such a setting, or name a prepared
 * statement in SQL. A read that a driver prepares, runs and closes before then never reaches the primary.
 */

import type { ServerConnection } from '../../backend/wire/server-connection.ts'
import { type Prepared, WireStep } from '../../backend/wire/step.ts'
import { UNKNOWN } from '../../sql/shape.ts'
import * as wire from '../../wire/index.ts'
import { FRONT, STATUS } from '../../wire/index.ts'
import { OWN_STATEMENT } from './prepared-query.ts'
import type { Request } from './request-reader.ts'
import { DIALECT, type Values } from './settings.ts'
import { withSettings } from './with-settings.ts'

/** `null` is there for `transform_null_equals`. */
const LITERAL = /'|\P{ASCII}|\bnull\b/iu

/** An empty statement that only takes a name, for one request. */
const PLACEHOLDER: Prepared = { bytes: Buffer.alloc(0), shape: UNKNOWN }

/** Whether a Parse of the statement means now what it meant. `dialect`: see `SessionState`. */
export function meansTheSame({ shape: { text }, dialect: then }: Prepared, dialect: number): boolean {
  if (text === undefined || text.includes("'now'")) return false
  return then === dialect || !LITERAL.test(text)
}

export class PreparedStatements {
  /** By the answers that the client has got. */
  readonly #known = new Map<string, Prepared>()
  /** Whether the client has sent PREPARE or EXECUTE, which share their names with the protocol. */
  usesSql = false
  /** The named statements that only replicas have. */
  readonly #away = new Set<string>()
  /** For a statement that a replica has prepared first: the settings by which its literals were read. */
  readonly #readBy = new WeakMap<Prepared, object>()
  readonly #connections: () => Iterable<ServerConnection>

  constructor(connections: () => Iterable<ServerConnection>) {
    this.#connections = connections
  }

  get(name: string): Prepared | undefined {
    return this.#known.get(name)
  }

  /** Whether {@link handOver} must come before a statement on the primary. */
  get isAhead(): boolean {
    return this.#away.size > 0
  }

  /** Records a step that makes or ends a statement, when the client gets its answer. `onReplica`: the settings there. */
  change(step: WireStep, isDone: boolean, onReplica?: Values): void {
    if (onReplica && isDone && step.type === FRONT.parse && step.name) {
      this.#away.add(step.name)
      if (LITERAL.test(step.prepared!.shape.text!))
        this.#readBy.set(step.prepared!, Object.fromEntries(DIALECT.map(each => [each, onReplica.get(each)])))
    }

    if (step.type === FRONT.close && isDone) this.forget(step.name)
    else step.applyTo(this.#known, isDone)
  }

  /** Ends one statement, or all that have a name. Servers that have it close it with their next request. */
  forget(name: string | undefined): void {
    for (const each of name === undefined ? [...this.#known.keys()].filter(Boolean) : [name]) {
      this.#known.delete(each)
      this.#away.delete(each)
      for (const { expected, unwanted } of this.#connections()) if (expected.prepared.has(each)) unwanted.add(each)
    }
  }

  /** Notes in each step which statement it uses. `primary` may not have answered earlier requests yet. */
  resolve(request: Request, primary: ServerConnection, dialect: number): void {
    for (let at = 0; at < request.length; at++) {
      const step = request[at]!
      if (step.type === FRONT.parse) step.prepared!.dialect = dialect
      if (step.shape?.namesPrepared) this.#noteSql(primary)
      if (step.isChange || step.type === FRONT.close) continue

      step.prepared = this.#statementOf(step, sourceIn(request, at), primary)
      step.shape = step.prepared?.shape
    }

    if (request.some(listsPrepared)) primary.unwanted.add(OWN_STATEMENT)
  }

  /** The latest change of a name counts: in the same request (`source`), in flight on the primary, or already answered. */
  #statementOf({ name }: WireStep, source: WireStep | undefined, primary: ServerConnection): Prepared | undefined {
    if (source !== undefined || name === undefined) return source?.prepared

    const inFlight = clientsChange(primary, name)
    return inFlight === undefined ? this.#known.get(name) : inFlight.prepared
  }

  /** SQL may name any statement, also one whose {@link handOver} has failed. */
  #noteSql({ expected }: ServerConnection): void {
    this.usesSql = true
    for (const name of this.#known.keys()) {
      const copy = expected.prepared.get(name)
      if (name !== '' && (copy === undefined || copy === PLACEHOLDER)) this.#away.add(name)
    }
  }

  /** Whether the request ends a statement that later requests would still need here, if an error makes the server skip that. */
  mayOutlive(request: Request, { expected }: ServerConnection): boolean {
    return request.some(step => {
      const known = step.isChange ? this.#known.get(step.name!) : undefined
      return known !== undefined && (step.name !== '' || known !== expected.prepared.get(''))
    })
  }

  /** The steps to send to `connection`: the request, and hidden ones that give the server what the request needs. */
  stepsFor(connection: ServerConnection, request: Request): Request {
    if (request[0]!.isCopy) return request

    const steps: WireStep[] = []
    this.#closeUnwanted(steps, connection)

    let seen: Names
    for (let at = 0; at < request.length; at++) {
      const step = request[at]!
      const { name, type } = step
      if (name !== undefined && type !== FRONT.query && !hasName(seen, name)) {
        seen = withName(seen, name)
        if (!step.isChange) this.#copy(steps, connection, name)
        else if (type === FRONT.parse && name !== '') this.#matchName(steps, connection, name)
      }

      steps.push(step)
      if (type === FRONT.parse && !connection.isPooled) addDescribe(steps, step, request[at + 1])
    }
    return steps.length === request.length ? request : steps
  }

  /** Closes the server's copies of statements that the client has ended elsewhere, and its placeholders. */
  #closeUnwanted(steps: WireStep[], connection: ServerConnection): void {
    if (connection.unwanted.size === 0 || connection.expected.isOpen) return

    for (const name of connection.unwanted) {
      if (!this.#known.has(name)) this.#copy(steps, connection, name)
      else if (connection.expected.prepared.get(name) === PLACEHOLDER) steps.push(...copyOf(name, undefined))
    }
    connection.unwanted.clear()
  }

  /**
   * Gives the quiet primary the statements that only replicas have. A migration may have broken a statement, or may lock
   * its table. That must not fail or delay the client's other statements, so its next use retries. In a transaction, each
   * copy is rolled back to a savepoint, which undoes an error and keeps a prepared statement.
   *
   * Rejects only if the savepoint's own statements fail, as by a cancel request. That aborts the transaction, so the client
   * must see the error, and its request must not run.
   */
  async handOver(primary: ServerConnection): Promise<void> {
    const isInTransaction = primary.status !== STATUS.idle
    const copies: Promise<unknown>[] = []
    const guards: Promise<unknown>[] = []
    for (const name of this.#away) {
      const prepared = this.#known.get(name)!
      const settings = { ...this.#readBy.get(prepared), lock_timeout: '1ms' }
      if (isInTransaction) guards.push(primary.query('savepoint tidemark'))
      copies.push(primary.perform([...copyOf(name, prepared, settings), WireStep.hidden(wire.SYNC)]))
      if (isInTransaction) guards.push(primary.query('rollback to tidemark;release tidemark'))
    }

    this.#away.clear()
    await Promise.allSettled([...copies, ...guards])
    await Promise.all(guards)
  }

  /** Takes back what a replica has made of the request's statements, since the client does not get that answer. */
  retract({ expected, unwanted }: ServerConnection, request: Request): void {
    for (const { type, name, bytes, prepared } of request) {
      if (type !== FRONT.parse) continue
      Object.assign(prepared!, { bytes, columns: undefined, isDescribed: false })
      expected.disown(name!)
      unwanted.add(name!)
    }
  }

  /** Prepares all named statements on a new primary. Resolves to whether each means there what it meant. */
  async restore(primary: ServerConnection, dialect: number): Promise<boolean> {
    this.#away.clear()
    const named = [...this.#known].filter(([name]) => name !== '')
    if (named.length === 0) return true
    if (primary.isPooled || !named.every(([, prepared]) => meansTheSame(prepared, dialect))) return false

    const copies = named.map(([, { bytes, shape }]): Prepared => ({ bytes, shape }))
    const steps = named.flatMap(([name, prepared], at) => [
      WireStep.hidden(prepared.bytes, name, prepared),
      WireStep.hidden(wire.describe('S', name), name, copies[at]),
    ])

    await primary.perform([...steps, WireStep.hidden(wire.SYNC)])
    return named.every(([, { columns }], at) => columns === copies[at]!.columns)
  }

  /**
   * Lets a Parse find its name free or taken, as the client has left it. PostgreSQL analyses the new text, then checks the name,
   * and never looks at the old statement. A copy of that could fail after a migration, so a placeholder takes the name.
   *
   * Nothing runs the placeholder. The Parse fails, so the server skips the rest of its request. The next request waits for that
   * answer ({@link mayOutlive}), and begins by closing the placeholder.
   */
  #matchName(steps: WireStep[], connection: ServerConnection, name: string): void {
    if (this.#matches(connection, name)) return

    steps.push(...copyOf(name, undefined))
    if (!this.#known.has(name)) return

    steps.push(WireStep.hidden(wire.parse(name, ''), name, PLACEHOLDER))
    connection.unwanted.add(name)
  }

  /** Makes the server's statement of this name the client's. */
  #copy(steps: WireStep[], connection: ServerConnection, name: string): void {
    if (this.#matches(connection, name)) return

    const prepared = this.#known.get(name)
    const isPrimary = connection.writes !== undefined
    steps.push(...copyOf(name, prepared, prepared && isPrimary ? this.#readBy.get(prepared) : undefined))
    // A replica's answer is held back, so nothing has to wait there.
    steps.at(-1)!.isGuard = isPrimary && prepared?.columns !== undefined
  }

  /** Whether the server has the client's statement of this name, or neither has one. */
  #matches({ expected, isPooled }: ServerConnection, name: string): boolean {
    const prepared = this.#known.get(name)
    const changing = expected.changing.size === 0 ? undefined : expected.changing.get(name)
    // The proxy splits the requests of its own statements, so a pooler may have prepared this one in another session.
    if (isPooled && prepared?.shape.isOwn) expected.disown(name)
    // A hidden step that is in flight may be skipped after an error. Then it must come again.
    return changing === undefined ? expected.prepared.get(name) === prepared : !changing.isHidden
  }
}

const listsPrepared = ({ shape }: WireStep) => shape?.listsPrepared === true

/** Nearly every request has one name, which needs no `Set`. */
type Names = string | Set<string> | undefined

function hasName(names: Names, name: string): boolean {
  return names === name || (names instanceof Set && names.has(name))
}

function withName(names: Names, name: string): Names {
  if (names === undefined) return name
  return names instanceof Set ? names.add(name) : new Set([names, name])
}

/** The last step before `at` that changes the statement, or binds the portal, which the step at `at` uses. */
function sourceIn(request: Request, at: number): WireStep | undefined {
  const { name, portal } = request[at]!
  if (name === undefined && portal === undefined) return undefined

  for (let before = at - 1; before >= 0; before--) {
    const other = request[before]!
    const isSource =
      name === undefined ? other.type === FRONT.bind && other.portal === portal : other.isChange && other.name === name
    if (isSource) return other
  }
  return undefined
}

/** Asks for the parameter types after a Parse, unless the client does so next, or runs an unnamed statement at once. */
function addDescribe(steps: WireStep[], { name = '', prepared }: WireStep, next: WireStep | undefined): void {
  const needsNoTypes = next?.name === name && (next.type === FRONT.describe || (name === '' && next.type === FRONT.bind))
  if (!needsNoTypes) steps.push(WireStep.hidden(wire.describe('S', name), name, prepared))
}

function copyOf(name: string, prepared: Prepared | undefined, settings?: object): WireStep[] {
  const steps = [WireStep.hidden(wire.close('S', name), name)]
  if (prepared !== undefined) steps.push(...withSettings(settings, WireStep.hidden(prepared.bytes, name, prepared)))
  // After a migration, PostgreSQL refuses a statement whose columns have changed. A new copy would run.
  if (prepared?.columns !== undefined) steps.push(WireStep.hidden(wire.describe('S', name), name, prepared))
  return steps
}

function clientsChange({ expected }: ServerConnection, name: string): WireStep | undefined {
  const step = expected.changing.get(name)
  return step?.isHidden ? undefined : step
}
