/** Sends single statements to PostgreSQL, on the connections that the executor chooses. */
import type pg from 'pg'
import type { Node } from '../../../core/cluster/node.js'
import type { ReadScope, Scope } from '../../../core/execution/execution-context.js'
import type { ReadOptions, SendRead } from '../../../core/execution/reads.js'
import type { Sent } from '../../../core/execution/sent.js'
import type { WriteOptions, WritePlan } from '../../../core/execution/writes.js'
import {
  NO_OPTIONS,
  type PendingStatement,
  PrimaryNeeded,
  SqlStatements,
  type SqlStatementsOptions,
} from '../../sql/statements.js'
import type { Lease } from '../connections/lease.js'
import type { Captured } from '../driver/capture-query.js'
import { type Answer, inputForRetry, type QueryInput, statementText } from '../driver/driver.js'
import {
  codeOf,
  isCatalogError,
  isOutdatedPlan,
  isRefusedPlan,
  rerouteReasonOf,
  withCallersStack,
} from '../driver/driver-errors.js'
import { ownRows } from '../driver/own-rows.js'
import { cancelByStandIn } from '../pool/stand-in-id.js'
import { forClient } from '../pool/untied-reads.js'
import type { PostgresTypes } from '../postgres-types.js'
import { PreparedTransactions } from '../server/prepared-transactions.js'
import type { CatalogClassifier } from '../statement/catalog-classifier.js'
import type { Classified } from '../statement/classified.js'
import { withoutValues } from '../without-values.js'
import { capturedPosition, sendReadOnly, sendStatement } from './capture.js'
import { finishForError, Interrupt } from './interrupt.js'
import { sendRead } from './read.js'
import { sendDurably } from './remote-apply.js'
import { needsCatalog, waitsForCatalog } from './waits-for-catalog.js'

type Pending = PendingStatement<PostgresTypes>

export interface StatementsOptions extends SqlStatementsOptions<PostgresTypes> {
  readonly classifier: CatalogClassifier
  /** See the option `waitForCatalog`. Default false. */
  readonly waitForCatalog?: boolean
}

export class Statements extends SqlStatements<PostgresTypes> {
  readonly classifier: CatalogClassifier
  readonly preparedTransactions = new PreparedTransactions()
  readonly textOf = statementText
  protected readonly ownRows = ownRows
  protected readonly withoutValues = withoutValues
  readonly #waitForCatalog: boolean

  constructor(options: StatementsOptions) {
    super(options)
    this.classifier = options.classifier
    this.#waitForCatalog = options.waitForCatalog ?? false
  }

  /** A statement waits for the catalog only if the primary cannot serve it meanwhile. */
  override readyFor(scope: Scope, text?: string, options = NO_OPTIONS, onReplica = false): Promise<void> | undefined {
    if (this.opening.isPending) return super.readyFor(scope, text, options)
    const { executor } = this
    const always = this.#waitForCatalog || onReplica
    if (!always && !needsCatalog(scope, options, executor)) return undefined
    return this.classifier.ready(text, ({ statement }) => always || waitsForCatalog(statement, scope, options, executor))
  }

  /** Without a connection, the search path is that of the connection by which Tidemark has read the catalog. */
  protected override classifyOn(text: string | undefined, lease: Lease | undefined): Classified {
    return this.classifier.classify(text, lease?.searchPath)
  }

  protected override failed(error: unknown): unknown {
    return withCallersStack(error)
  }

  protected override route(scope: Scope, statement: Pending): Promise<pg.QueryResult> {
    const { input, values, options, on } = statement
    return (
      cancelByStandIn(input, values)?.then(answer => this.run(scope, answer, undefined, options, on)) ??
      super.route(scope, statement)
    )
  }

  /**
   * Classifies the statement again if the connection has another search path than expected. There a name may mean
   * another object.
   */
  #classifiedFor(lease: Lease, { text, classified, options }: Pending): Classified {
    const isExpected = classified.path === undefined || classified.path === lease.searchPath
    return isExpected ? classified : this.classify(text, options, lease)
  }

  /**
   * Returns the statement for the driver, with a shorter time-out if it is sent again. The driver counts its time-out
   * from each sending, but the caller counts from the first one.
   */
  #inputFor({ connection }: Lease, statement: Pending): QueryInput {
    const now = this.executor.clock.now()
    if (statement.firstSentAt !== undefined) return inputForRetry(statement.input, connection, now - statement.firstSentAt)
    statement.firstSentAt = now
    return statement.input
  }

  protected read(scope: ReadScope, statement: Pending, read: ReadOptions<pg.QueryResult>): Promise<pg.QueryResult> {
    return this.executor.read(scope, read, this.#senderOf(statement))
  }

  /** Returns the function that sends the statement as a read, on the connection that the executor has chosen. */
  #senderOf(statement: Pending): SendRead<Lease, pg.QueryResult> {
    const { values, text, options } = statement
    const sendOnLease: SendRead<Lease, pg.QueryResult> = async (lease, node, form) => {
      const classified = this.#classifiedFor(lease, statement)
      if (!this.mayRead(classified, node)) {
        lease.release()
        throw new PrimaryNeeded('needs-primary')
      }
      const target = this.executor.targetOf(node)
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
          repeatable: classified.state === 'none' && !classified.reachesCode && options.signal === undefined ? text : undefined,
          fromAnyServer: node.balanced,
        })
      } catch (error) {
        const refusal = { node: node.id, cause: error }
        if (node.role === 'replica' && (isCatalogError(error) || isOutdatedPlan(error)))
          throw new PrimaryNeeded('behind', refusal)
        if (isOutdatedPlan(error)) throw new PrimaryNeeded('behind')
        const isRefused = node.role === 'replica' ? rerouteReasonOf(error, true) === 'needs-primary' : codeOf(error) === READ_ONLY
        throw isRefused ? new PrimaryNeeded('needs-primary', refusal) : error
      }
    }
    return forClient(options, this.executor, sendOnLease)
  }

  protected write(scope: Scope, statement: Pending, write: WriteOptions<pg.QueryResult, Lease>): Promise<pg.QueryResult> {
    const { input, classified, options, on, firstSentAt } = statement
    const mayRepeat = typeof input === 'object' && input.name !== undefined && on === undefined && firstSentAt === undefined
    const send = (lease: Lease, node: Node, plan: WritePlan) => this.#sendWrite(statement, lease, node, plan)
    const sent = this.executor.write(scope, write, forClient(options, this.executor, send, false))
    // After a migration, the server refuses a prepared statement whose columns have changed. The second time it has no name.
    const repeated = (error: unknown) => (isRefusedPlan(error) ? this.write(scope, statement, write) : Promise.reject(error))
    const asWrite = (error: unknown) =>
      codeOf(error) === READ_ONLY
        ? this.moveToPrimary(scope, statement, new PrimaryNeeded('needs-primary'))
        : Promise.reject(error)
    const tried = isGuarded(statement) ? sent.catch(asWrite) : sent
    const result = mayRepeat ? tried.catch(repeated) : tried
    if (classified.statement.prepared === undefined) return result
    return result.then(done => {
      this.preparedTransactions.note(classified.statement, [])
      return done
    })
  }

  #sendWrite(statement: Pending, lease: Lease, node: Node, plan: WritePlan) {
    const { values, options, on } = statement
    const { clock } = this.executor
    const classified = this.#classifiedFor(lease, statement)
    const input = this.#inputFor(lease, statement)
    const target = this.executor.targetOf(node)
    const interrupt = Interrupt.of(options.signal, lease, target)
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
      this.executor.warn(pooler === undefined ? UNOWNED_STATE : POOLED_STATE)
  }
}

/** Whether a read on the primary gets the guard (`guard.ts`). A client that keeps its connection also keeps what it leaves. */
function isGuarded({ on, classified: { onlyReads, reachesCode } }: Pending): boolean {
  return on === undefined && onlyReads === true && reachesCode === true
}

/** The error code of a write in a read-only transaction. */
const READ_ONLY = '25006'

const POOLED_STATE =
  'a statement sent through query() left an open transaction or session state on a connection through a pooler. In transaction mode, other clients get that state. Use a transaction, with SET LOCAL in place of SET.'
const UNOWNED_STATE =
  'a statement sent through query() left an open transaction or session state on its connection. Tidemark has removed it. For BEGIN, SET, LISTEN and the like, check out a client with pool.connect().'
