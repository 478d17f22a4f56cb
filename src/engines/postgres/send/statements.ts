/** Runs single statements: decides whether each is a read or a write, and hands it to the executor (`core/execution`). */
import type pg from 'pg'
import { inFlightOn, type Node } from '../../../core/cluster/node.js'
import { publish } from '../../../core/events/events.js'
import { isLatest, type NodeLease, type ReadScope, type Scope } from '../../../core/execution/execution-context.js'
import type { Executor } from '../../../core/execution/executor.js'
import { NoPrimaryError } from '../../../core/execution/no-primary-error.js'
import type { SendRead } from '../../../core/execution/reads.js'
import type { Sent } from '../../../core/execution/sent.js'
import type { WritePlan } from '../../../core/execution/writes.js'
import { readSoonest } from '../../../core/regions/read-soonest.js'
import type { Session } from '../../../core/session/session.js'
import { untilAborted } from '../../../core/support/until-aborted.js'
import { type ScopeId, scopeIds } from '../../../core/token/scope.js'
import type { Lease } from '../connections/lease.js'
import type { PostgresNode } from '../connections/postgres-node.js'
import { StatementTimes } from '../connections/read-lanes.js'
import type { Captured } from '../driver/capture-query.js'
import { type Answer, batchWrites, inputForRetry, type QueryInput, statementText } from '../driver/driver.js'
import {
  codeOf,
  isCatalogError,
  isOutdatedPlan,
  isRefusedPlan,
  rerouteReasonOf,
  withCallersStack,
} from '../driver/driver-errors.js'
import { ownRows } from '../driver/own-rows.js'
import { timeoutOf } from '../driver/query-timeout.js'
import type { Opening } from '../opening.js'
import { cancelByStandIn } from '../pool/stand-in-id.js'
import { bringsSettings, forClient } from '../pool/untied-reads.js'
import type { QueryOptions } from '../query-options.js'
import { PreparedTransactions } from '../server/prepared-transactions.js'
import type { PostgresSession } from '../session.js'
import type { CatalogClassifier } from '../statement/catalog-classifier.js'
import type { Classified } from '../statement/classified.js'
import type { SearchPath } from '../statement/index.js'
import { capturedPosition, sendReadOnly, sendStatement } from './capture.js'
import { finishForError, Interrupt } from './interrupt.js'
import { sendRead } from './read.js'
import { sendDurably } from './remote-apply.js'
import { needsCatalog, waitsForCatalog } from './waits-for-catalog.js'

/** Thrown when a replica cannot run a read, so that the primary runs it. */
class PrimaryNeeded {
  /** `needs-primary`: the statement is not a read after all. `behind`: it is a read, but the replica may lack a migration. */
  readonly reason: 'needs-primary' | 'behind'
  /** The replica that refused the read, and its error. */
  readonly refusal: { readonly node: string; readonly cause: unknown } | undefined
  constructor(reason: PrimaryNeeded['reason'], refusal?: PrimaryNeeded['refusal']) {
    this.reason = reason
    this.refusal = refusal
  }
}

/** A statement that Tidemark is about to send, and what it knows of the statement. */
interface PendingStatement {
  readonly input: QueryInput
  readonly values: readonly unknown[] | undefined
  readonly text: string | undefined
  readonly classified: Classified
  readonly options: QueryOptions
  readonly on?: NodeLease<Lease> | undefined
  /** When the statement was sent for the first time. */
  firstSentAt: number | undefined
}

export interface StatementsOptions {
  readonly executor: Executor<Lease, PostgresNode>
  readonly classifier: CatalogClassifier
  readonly opening: Opening
  /** Whether only reads of the same tables need a server that has applied a write (`scopes: 'tables'`). */
  readonly tableScopes: boolean
  /** See the option `waitForCatalog`. Default false. */
  readonly waitForCatalog?: boolean
  readonly warn: (message: string) => void
}

export class Statements {
  readonly executor: Executor<Lease, PostgresNode>
  readonly classifier: CatalogClassifier
  readonly #tableScopes: boolean
  readonly #waitForCatalog: boolean
  readonly #warn: (message: string) => void
  readonly #times = new StatementTimes()
  readonly preparedTransactions = new PreparedTransactions()
  readonly #opening: Opening

  constructor({ executor, classifier, opening, tableScopes, waitForCatalog = false, warn }: StatementsOptions) {
    this.#waitForCatalog = waitForCatalog
    this.#opening = opening
    this.executor = executor
    this.classifier = classifier
    this.#tableScopes = tableScopes
    this.#warn = warn
  }

  /**
   * Resolves when Tidemark knows the servers well enough to send a statement. `undefined`: it does now. A statement
   * waits for the catalog only if the primary cannot serve it meanwhile. `onReplica`: its client is bound to a replica.
   */
  readyFor(scope: Scope, text?: string, options = NO_OPTIONS, onReplica = false): Promise<void> | undefined {
    if (this.#opening.isPending) return this.#opening.readyFor(scope)?.then(() => this.readyFor(scope, text, options))
    const { context } = this.executor
    const always = this.#waitForCatalog || onReplica
    if (!always && !needsCatalog(scope, options, context)) return undefined
    return this.classifier.ready(text, ({ statement }) => always || waitsForCatalog(statement, scope, options, context))
  }

  /**
   * Decides whether a statement may run on a replica. The option `on` overrides the decision. `path`: the search path
   * of the connection. Default: that of the connection by which Tidemark has read the catalog.
   */
  classify(text: string | undefined, options?: QueryOptions, path?: SearchPath): Classified {
    const classified = this.classifier.classify(text, path)
    if (options?.on === undefined || (options.on === 'replica') === classified.standby) return classified
    const standby = options.on === 'replica' && !this.classifier.writesElsewhere(text)
    return { ...classified, standby, forced: standby }
  }

  /** Runs one statement outside a transaction. `on`: the caller's own connection to the primary, if he has one. */
  run(
    scope: Scope,
    input: QueryInput,
    values: readonly unknown[] | undefined,
    options: QueryOptions = NO_OPTIONS,
    on?: NodeLease<Lease>,
  ): Promise<pg.QueryResult> {
    const ready = this.readyFor(scope, on === undefined ? statementText(input) : undefined, options)
    if (ready === undefined) return this.#run(scope, input, values, options, on)
    return untilAborted(ready, options.signal).then(() => this.#run(scope, input, values, options, on))
  }

  #run(
    scope: Scope,
    input: QueryInput,
    values: readonly unknown[] | undefined,
    options: QueryOptions,
    on: NodeLease<Lease> | undefined,
  ): Promise<pg.QueryResult> {
    const cancelling = cancelByStandIn(input, values)
    if (cancelling !== undefined) return cancelling.then(answer => this.run(scope, answer, undefined, options, on))
    const text = statementText(input)
    const classified = this.classify(text, options)
    const statement: PendingStatement = { input, values, text, classified, options, on, firstSentAt: undefined }
    const isRead = classified.standby && on === undefined && scope !== 'primary' && !this.#opening.isPending
    if (!isRead) return this.#onPrimary(scope, statement)
    const moveIfNeeded = (own: ReadScope) => (error: unknown) => {
      if (error instanceof PrimaryNeeded) return this.#moveToPrimary(own, statement, error)
      throw withCallersStack(error)
    }
    // It might write after all, and would do so in each region. And another region may lack the latest commits of this one.
    const mayLeave = typeof scope === 'object' && classified.forced !== true && !isLatest(scope, options)
    const elsewhere = mayLeave ? this.executor.context.regions?.elsewhere(scope) : undefined
    if (elsewhere === undefined || elsewhere.length === 0) return this.#read(scope, statement).catch(moveIfNeeded(scope))
    const there = (own: Session, signal: AbortSignal) => (own as PostgresSession).query(input, values, { ...options, signal })
    const here = (own: Session, signal: AbortSignal) =>
      this.#read(own, { ...statement, options: { ...options, signal } }).catch(moveIfNeeded(own))
    const { clock } = this.executor.context
    return readSoonest({ session: scope as PostgresSession, signal: options.signal, clock, elsewhere, here, there })
  }

  /**
   * Runs on the primary a statement that replicas could not run. It runs once. If it is not a read after all, it
   * counts as a write.
   */
  async #moveToPrimary(scope: Scope, statement: PendingStatement, { reason, refusal }: PrimaryNeeded): Promise<pg.QueryResult> {
    const { classified, text } = statement
    const moved =
      reason === 'behind' ? statement : { ...statement, classified: { ...classified, onlyReads: false, scopes: undefined } }
    const result = await this.#onPrimary(scope, moved, refusal && reason).catch(error => {
      // Without a primary, the replica's error is the best answer.
      const isUnanswered = error instanceof NoPrimaryError || rerouteReasonOf(error, false) !== undefined
      throw refusal !== undefined && reason === 'behind' && isUnanswered ? refusal.cause : error
    })
    if (refusal === undefined) return result
    // Only after the primary has run it. If the primary refuses it too, the fault is in the caller's values, and says
    // nothing of the text.
    const { node, cause } = refusal
    publish('tidemark:reroute', () => ({
      db: this.executor.context.cluster.name,
      node,
      reason: reason === 'behind' ? 'not-caught-up' : reason,
      cause,
    }))
    if (reason === 'needs-primary' && text !== undefined) this.classifier.rememberPrimary(text)
    return result
  }

  /**
   * Classifies the statement again if the connection has another search path than expected. There a name may mean
   * another object.
   */
  #classifiedFor({ searchPath }: Lease, { text, classified, options }: PendingStatement): Classified {
    const isExpected = classified.path === undefined || classified.path === searchPath
    return isExpected ? classified : this.classify(text, options, searchPath)
  }

  /**
   * Returns the statement for the driver, with a shorter time-out if it is sent again. The driver counts its time-out
   * from each sending, but the caller counts from the first one.
   */
  #inputFor({ connection }: Lease, statement: PendingStatement): QueryInput {
    const now = this.executor.context.clock.now()
    if (statement.firstSentAt !== undefined) return inputForRetry(statement.input, connection, now - statement.firstSentAt)
    statement.firstSentAt = now
    return statement.input
  }

  /**
   * The scopes (names of data) that a statement reads or writes. `undefined`: everything. A write records its
   * position for each of its scopes. A read needs the positions of its own scopes.
   *
   * With `scopes: 'tables'`, a scope that the application gives is a part of the statement's tables. Two such parts
   * are independent. A statement without a given scope may touch any part of its tables. So there are two scopes for
   * a table T:
   *
   * - A write with a scope records its position for this scope and for "T in part". Reads with another scope ignore
   *   that position. Reads without a scope need it.
   * - A write without a scope records its position for T. All reads of T need it.
   */
  scopesOf({ scopes, statement }: Classified, { scope }: QueryOptions): readonly ScopeId[] | undefined {
    const own = scopeIds(scope)
    if (!this.#tableScopes) return own
    if (scopes === undefined || scopes.length === 0) return undefined
    const inPart = scopes.map(table => `${table} in part`)
    if (statement.kind === 'read') return own === undefined ? scopeIds([...scopes, ...inPart]) : [...own, ...scopeIds(scopes)!]
    return own === undefined ? scopeIds(scopes) : [...own, ...scopeIds(inPart)!]
  }

  #read(scope: ReadScope, statement: PendingStatement): Promise<pg.QueryResult> {
    const { text, classified, options } = statement
    const mayShare =
      text !== undefined &&
      classified.state === 'none' &&
      !classified.reachesCode &&
      !mayBeCut(statement) &&
      !bringsSettings(options)
    const plain = mayShare && (typeof scope !== 'object' || scope.guarantee !== 'monotonic-reads')
    const read = {
      guarantee: options.guarantee,
      ladder: options.ladder,
      signal: options.signal,
      quick: plain ? this.#times.quick(text) : undefined,
      scopes: this.scopesOf(classified, options),
      tables: this.executor.context.latestByTable ? () => this.classifier.classify(text).scopes : undefined,
      own: ownRows(options.cache),
    }
    return this.executor.read(scope, read, this.#senderOf(statement, plain))
  }

  /** Returns the function that sends the statement as a read, on the connection that the executor has chosen. */
  #senderOf(statement: PendingStatement, timed: boolean): SendRead<Lease, pg.QueryResult> {
    const { values, text, options } = statement
    const { clock, cluster, nodes } = this.executor.context
    const sendOnLease: SendRead<Lease, pg.QueryResult> = async (lease, node, form) => {
      const classified = this.#classifiedFor(lease, statement)
      if (!classified.standby || (classified.forced && node === cluster.primary)) {
        lease.release()
        throw new PrimaryNeeded('needs-primary')
      }
      const sentAt = clock.now()
      const target = nodes.get(node)!
      const interrupt = Interrupt.of(options.signal, lease, target)
      lease.uses(classified.state)
      try {
        return await sendRead(form, {
          lease,
          target,
          interrupt,
          input: () => this.#inputFor(lease, statement),
          values,
          statement: classified.statement,
          isGuarded: classified.reachesCode === true,
          isQuick: timed && lease.pooler !== undefined && this.#times.quick(text!) !== undefined,
          fromAnyServer: node.balanced,
        })
      } catch (error) {
        const refusal = { node: node.id, cause: error }
        if (node.role === 'replica' && (isCatalogError(error) || isOutdatedPlan(error)))
          throw new PrimaryNeeded('behind', refusal)
        if (isOutdatedPlan(error)) throw new PrimaryNeeded('behind')
        const isRefused = node.role === 'replica' ? rerouteReasonOf(error, true) === 'needs-primary' : codeOf(error) === READ_ONLY
        throw isRefused ? new PrimaryNeeded('needs-primary', refusal) : error
      } finally {
        if (timed && text !== undefined) this.#times.note(text, lease.tookMs?.() ?? clock.now() - sentAt)
      }
    }
    return forClient(options, nodes, sendOnLease)
  }

  #onPrimary(scope: Scope, statement: PendingStatement, fallback?: PrimaryNeeded['reason']): Promise<pg.QueryResult> {
    const { input, classified, options, on, firstSentAt } = statement
    const isRead = classified.statement.kind === 'read'
    const write = {
      on,
      signal: options.signal,
      writePolicy: options.writePolicy,
      // The caller declared this statement a read, but a standby refused it. So we do not know which tables it
      // writes.
      scopes: fallback === 'needs-primary' ? undefined : this.scopesOf(classified, options),
      isRead,
      guarantee: options.guarantee,
      // A SELECT that calls a function may write. So may a statement that a standby has refused.
      mayWrite: !isRead || classified.onlyReads !== true,
      isPending: isRead && classified.isPending,
      fallback,
      own: ownRows(options.cache),
    }
    const mayRepeat = typeof input === 'object' && input.name !== undefined && on === undefined && firstSentAt === undefined
    const send = (lease: Lease, node: Node, plan: WritePlan) => this.#sendWrite(statement, lease, node, plan)
    const sent = this.executor.write(scope, write, forClient(options, this.executor.context.nodes, send))
    // After a migration, the server refuses a prepared statement whose columns have changed. The second time it has no name.
    const repeated = (error: unknown) =>
      isRefusedPlan(error) ? this.#onPrimary(scope, statement, fallback) : Promise.reject(error)
    const asWrite = (error: unknown) =>
      codeOf(error) === READ_ONLY
        ? this.#moveToPrimary(scope, statement, new PrimaryNeeded('needs-primary'))
        : Promise.reject(error)
    const tried = isGuarded(statement) ? sent.catch(asWrite) : sent
    const result = mayRepeat ? tried.catch(repeated) : tried
    if (classified.statement.prepared === undefined) return result
    return result.then(done => {
      this.preparedTransactions.note(classified.statement, [])
      return done
    })
  }

  #sendWrite(statement: PendingStatement, lease: Lease, node: Node, plan: WritePlan) {
    const { values, options, on } = statement
    const { clock, cluster, nodes } = this.executor.context
    const classified = this.#classifiedFor(lease, statement)
    const input = this.#inputFor(lease, statement)
    const target = nodes.get(node)!
    const interrupt = Interrupt.of(options.signal, lease, target)
    // Not if it may be cancelled: the cancel request could overtake the statement.
    const mayWait = on === undefined && !mayBeCut(statement) && timeoutOf(lease.connection) === undefined
    if (mayWait && inFlightOn(cluster.nodes) > BUSY_ABOVE) batchWrites(lease.connection)
    const guarded = isGuarded(statement)
    const mayLeaveAnything = classified.statement.transactionAfter === 'open' || (classified.reachesCode === true && !guarded)
    lease.uses(mayLeaveAnything ? 'any' : classified.state)
    const sent = (answer: Answer, captured: Captured): Sent<pg.QueryResult> => {
      if (classified.statement.changesCatalog) this.classifier.invalidate()
      return {
        result: answer.result,
        error: answer.error,
        captured: capturedPosition(captured, lease),
        release: () => {
          if (on === undefined) this.#warnOfState(lease, classified)
          return finishForError({ lease, target, interrupt }, answer.error && withCallersStack(answer.error))
        },
      }
    }
    const { policy } = plan
    // Through a pooler, the question for the position also tells whether a standby has answered the read.
    const capture = plan.capture || (lease.pooler !== undefined && classified.statement.kind === 'read')
    if (guarded) return sendReadOnly(lease, [input, values], classified.statement, capture, sent)
    // Through a pooler the setting may reach another session than the statement. Tidemark waits for the nodes anyway.
    if (!policy?.remoteApply || lease.pooler) return sendStatement(lease, input, values, classified, capture, sent)
    return sendDurably(lease, target, input, values, policy.timeoutMs, clock).then(({ answer, captured }) =>
      sent(answer, captured),
    )
  }

  /**
   * Warns of an open transaction or session state that a statement has left on a connection that nobody has checked
   * out. Tidemark undoes it before the next use. Behind a pooler, other programs may get that state.
   */
  #warnOfState({ connection, pooler }: Lease, { statement }: Classified): void {
    const inTransaction = statement.transactionAfter === 'open' || (connection.getTransactionStatus?.() ?? 'I') !== 'I'
    if (inTransaction || (statement.leavesState && statement.kind !== 'unknown'))
      this.#warn(pooler === undefined ? UNOWNED_STATE : POOLED_STATE)
  }
}

/** Whether a read on the primary gets the guard (`guard.ts`). A client that keeps its connection also keeps what it leaves. */
function isGuarded({ on, classified: { onlyReads, reachesCode } }: PendingStatement): boolean {
  return on === undefined && onlyReads === true && reachesCode === true
}

/** Whether the statement may be ended while it runs: by a signal, or by the driver's time-out, which closes the connection. */
function mayBeCut({ input, options }: PendingStatement): boolean {
  return options.signal !== undefined || (typeof input === 'object' && 'query_timeout' in input)
}

/**
 * With more statements in progress, writes go out at the end of the event loop's turn. They then reach the server
 * together, and can share a flush to disk.
 */
const BUSY_ABOVE = 4

/** The error code of a write in a read-only transaction. */
const READ_ONLY = '25006'

const NO_OPTIONS: QueryOptions = Object.freeze({})

const POOLED_STATE =
  'a statement sent through query() left an open transaction or session state on a connection through a pooler. In transaction mode, other clients get that state. Use a transaction, with SET LOCAL in place of SET.'
const UNOWNED_STATE =
  'a statement sent through query() left an open transaction or session state on its connection. Tidemark has removed it. For BEGIN, SET, LISTEN and the like, check out a client with pool.connect().'
