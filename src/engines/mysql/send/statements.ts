/** Sends single statements to MySQL, on the connections that the executor chooses. */
import type { Node } from '../../../core/cluster/node.js'
import type { ReadScope, Scope } from '../../../core/execution/execution-context.js'
import type { OwnValue } from '../../../core/execution/own-values.js'
import type { ReadAnswer, ReadForm } from '../../../core/execution/read-form.js'
import type { ReadOptions } from '../../../core/execution/reads.js'
import type { Sent } from '../../../core/execution/sent.js'
import type { WriteOptions, WritePlan } from '../../../core/execution/writes.js'
import type { Classifier as SqlClassifier } from '../../sql/classified.js'
import { Interrupt } from '../../sql/interrupt.js'
import type { Input } from '../../sql/sql-types.js'
import { type PendingStatement, PrimaryNeeded, SqlStatements, type SqlStatementsOptions } from '../../sql/statements.js'
import { CodeWatch } from '../connections/code-watch.js'
import type { Lease } from '../connections/lease.js'
import type { MysqlNode } from '../connections/mysql-node.js'
import { isCatalogError, isDriverTimeout, isReadOnlyError } from '../driver/driver-errors.js'
import { type Result, toRequest } from '../driver/request.js'
import type { MysqlTypes } from '../mysql-types.js'
import { READ_ONLY } from '../server/questions.js'
import { type Classified, Classifier } from '../statement/index.js'
import { withoutValues } from '../statement/without-values.js'
import { positionAfter } from './capture.js'

type Pending = PendingStatement<MysqlTypes>

/** How long the list of views and triggers may take. */
const CATALOG_MS = 30_000

/** Carries the error of a read that has given out rows past the executor, which would send the read again. */
class Final {
  readonly error: unknown
  constructor(error: unknown) {
    this.error = error
  }
}

export class Statements extends SqlStatements<MysqlTypes> {
  readonly classifier: SqlClassifier<Classified>
  protected readonly withoutValues = withoutValues
  readonly #code: CodeWatch
  #hasWarned = false

  constructor(options: SqlStatementsOptions<MysqlTypes>) {
    super(options)
    const { executor } = options
    const { cluster, clock } = executor
    const texts = new Classifier()
    this.#code = new CodeWatch({
      clock,
      warn: message => executor.warn(message),
      onPrimary: work =>
        cluster.primary &&
        executor
          .targetOf(cluster.primary)
          .own.run('catalog', CATALOG_MS, ({ wire, checked }) => work(sql => wire.ask(sql), checked.row)),
      onNewCode: () => {
        for (const node of cluster.nodes) executor.targetOf(node).resetConnections()
      },
    })
    this.classifier = {
      classify: text => texts.classify(text),
      rememberPrimary: text => texts.rememberPrimary(text),
      invalidate: () => {
        texts.invalidate()
        this.#code.invalidate()
      },
    }
  }

  textOf(input: Input<MysqlTypes>): string | undefined {
    return typeof input === 'string' ? input : input?.sql
  }

  /** To be called before each statement. Notes what it may leave on its connection. Returns whether it may reach code. */
  uses(lease: Lease, { statement, state }: Classified, user?: Scope): boolean {
    const reachesCode = this.#code.reachesCode(statement)
    lease.uses(state, user)
    if (reachesCode) lease.uses('leaves')
    return reachesCode
  }

  protected ownRows(key: string): OwnValue<Result> {
    return {
      key,
      rowsOf: ([rows]) => (Array.isArray(rows) ? (rows as Record<string, unknown>[]) : []),
      withRows: (rows, result) => [[...rows], result?.[1] ?? []] as Result,
    }
  }

  protected read(scope: ReadScope, statement: Pending, options: ReadOptions<Result>): Promise<Result> {
    return this.executor.read(scope, options, (lease, node, form) => this.#sendRead(scope, statement, lease, node, form))
  }

  protected override failed(error: unknown): unknown {
    return error instanceof Final ? error.error : error
  }

  protected write(scope: Scope, statement: Pending, options: WriteOptions<Result, Lease>): Promise<Result> {
    const { classified, on } = statement
    // A view may call a function that writes. The server refuses that on a read-only connection. A kept one stays as it is.
    const tracksWrites = typeof scope === 'object' || this.executor.commitWait !== undefined
    const mayHideWrite = classified.onlyReads && tracksWrites && this.#code.reachesCode(classified.statement)
    const guards = mayHideWrite && on === undefined
    const send = (lease: Lease, node: Node, plan: WritePlan) => this.#sendWrite(scope, statement, lease, node, plan, guards)
    const sent = this.executor.write(
      scope,
      mayHideWrite && !guards ? { ...options, mayWrite: true, isPending: true } : options,
      send,
    )
    if (!guards) return sent
    return sent.catch(error =>
      isReadOnlyError(error) ? this.moveToPrimary(scope, statement, new PrimaryNeeded('needs-primary')) : Promise.reject(error),
    )
  }

  async #sendRead(scope: Scope, statement: Pending, lease: Lease, node: Node, form: ReadForm): Promise<ReadAnswer<Result>> {
    const { input, values, classified, options } = statement
    if (!this.mayRead(classified, node)) {
      lease.release()
      throw new PrimaryNeeded('needs-primary')
    }
    const target = this.executor.targetOf(node)
    const request = toRequest(input, values)
    const interrupt = Interrupt.of(options.signal, lease, target)
    if (this.uses(lease, classified, scope) && !lease.checked.isReadOnly) guard(lease)
    const checked = form === 'checked' ? await lease.checked.locate().catch(() => undefined) : undefined
    const answer = await lease.send(request)
    const position = form === 'plain' || answer.error !== undefined ? undefined : await lease.position()
    const finished = finish(lease, target, interrupt, answer.error)
    const error = finished instanceof Promise ? await finished : finished
    // A cancelled SLEEP returns a value, and no error.
    options.signal?.throwIfAborted()
    if (error === undefined)
      return { result: [answer.rows, answer.fields] as Result, checked, captured: position, bound: position }
    if (request.isSpent) throw new Final(error)
    const refusal = node.role === 'replica' ? { node: node.id, cause: error } : undefined
    if (isReadOnlyError(error)) throw new PrimaryNeeded('needs-primary', refusal)
    throw refusal !== undefined && isCatalogError(error) ? new PrimaryNeeded('behind', refusal) : error
  }

  async #sendWrite(
    scope: Scope,
    pending: Pending,
    lease: Lease,
    node: Node,
    plan: WritePlan,
    guards: boolean,
  ): Promise<Sent<Result>> {
    const { input, values, classified, options, on } = pending
    const { statement } = classified
    const isRead = statement.kind === 'read'
    const target = this.executor.targetOf(node)
    const interrupt = Interrupt.of(options.signal, lease, target)
    this.uses(lease, classified, scope)
    if (guards) guard(lease)
    const answer = await lease.send(toRequest(input, values))
    const error = answer.error ?? (isRead && options.signal?.aborted ? options.signal.reason : undefined)
    // The position of a read may have to settle a doubt, so it must cover more than this statement's commit.
    const position = !plan.capture ? undefined : isRead ? lease.position() : positionAfter(lease, answer)
    if (statement.changesCatalog) this.classifier.invalidate()
    const isUndone = statement.transactionAfter === 'open' || (statement.leavesState && !statement.isMulti)
    if (on === undefined && isUndone && !this.#hasWarned) {
      this.#hasWarned = true
      this.executor.warn(UNOWNED_STATE)
    }
    return {
      result: [answer.rows, answer.fields] as Result,
      error,
      captured: position instanceof Promise ? await position : position,
      release: () => finish(lease, target, interrupt, error),
    }
  }
}

/** Makes the connection read-only until the reset that follows. */
function guard(lease: Lease): void {
  lease.uses('leaves')
  lease.connection.query(READ_ONLY, error => error && lease.wire.cut(error))
}

/** Gives the connection back. Returns the error for the caller, or a promise of it while a KILL may be under way. */
function finish(lease: Lease, target: MysqlNode, interrupt: Interrupt<Lease> | undefined, error: unknown): unknown {
  // The driver has only stopped waiting. The statement could commit after the session's next read.
  const isRunning = isDriverTimeout(error)
  if (isRunning) void target.terminate(lease)
  if (interrupt !== undefined) return new Promise(resolve => interrupt.settle(isRunning, error, resolve))
  lease.release(isRunning)
  return error
}

const UNOWNED_STATE =
  "a statement sent through the pool's query() left an open transaction or session state on its connection. Tidemark has removed it. For START TRANSACTION, SET, USE and the like, check out a connection with getConnection(). For settings of all connections, use pool.on('connection')."
