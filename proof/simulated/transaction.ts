/** Transactions of several statements on one connection. The core's `Transaction` has the order of events. */

import { scopeIds } from '../../src/core/position/scope-id.ts'
import type { Ladder } from '../../src/core/routing/ladder.ts'
import type { WritePolicy } from '../../src/core/seam/write-policy.ts'
import { FLAG, LADDER, SCOPE, SIGNAL, WRITE_POLICY } from '../../src/core/support/kinds.ts'
import { checkOptions, type Kinds } from '../../src/core/support/options.ts'
import type { Transaction } from '../../src/core/transaction/transaction.ts'
import type { StatementFacts, StepAnswer, StepOutcome } from '../../src/core/transaction/transaction-steps.ts'
import type { Executor } from '../../src/database/executor.ts'
import type { Session } from '../../src/modes/sessions/session/session.ts'
import type { SimulatedLease } from './connection-pool.ts'
import { type Rows, ServerError, type Statement } from './protocol.ts'
import type { SimulatedNode } from './simulated-node.ts'
import { boundOf, capture, type Row, type WriteValues } from './statements.ts'

export interface TransactionOptions {
  /** Names for the data that the transaction touches, chosen by the application. Default: it may touch everything. */
  readonly scope?: string | readonly string[] | undefined
  /** Ends the transaction early. */
  readonly signal?: AbortSignal | undefined
  /** Which servers must have applied its writes before they count as done. Default: the policy of the database. */
  readonly writePolicy?: WritePolicy | undefined
  /** `synchronous_commit = off` for this transaction. Default false. */
  readonly asyncCommit?: boolean | undefined
  /** The transaction only reads, so a replica that has the session's writes may run it. Default false. */
  readonly readOnly?: boolean | undefined
  /** The ladder for a read-only transaction. */
  readonly ladder?: Ladder | undefined
}

const OPTIONS: Kinds<TransactionOptions> = {
  scope: SCOPE,
  signal: SIGNAL,
  writePolicy: WRITE_POLICY,
  asyncCommit: FLAG,
  readOnly: FLAG,
  ladder: LADDER,
}

export interface SimulatedTransaction {
  /** Each read has its own snapshot, and also shows the transaction's own writes. */
  read(keys: readonly string[]): Promise<readonly Row[]>
  write(values: WriteValues): Promise<readonly Row[]>
}

type SimulatedExecutor = Executor<SimulatedLease, SimulatedNode>

type Request = Extract<Statement, { readonly kind: 'begin' | 'read' | 'write' | 'commit' | 'rollback' }>

export async function runTransaction<T>(
  executor: SimulatedExecutor,
  session: Session,
  work: (transaction: SimulatedTransaction) => Promise<T>,
  options: TransactionOptions,
): Promise<T> {
  checkOptions('transaction()', options, OPTIONS)
  const { signal, readOnly = false, asyncCommit = false, ladder, scope } = options
  const running = new Running(executor, session, options)
  const link = { keep: (lease: SimulatedLease) => lease, statusOf: () => running.status }
  const transaction = await executor.begin(session, { readOnly, ladder, signal, scopes: scopeIds(scope) }, link)
  const run = (request: Request) => running.run(transaction, request)
  let result: T
  let committed: StepOutcome<unknown>
  try {
    await run({ kind: 'begin', readOnly, asyncCommit })
    result = await work({
      read: async keys => (await run({ kind: 'read', keys })).result!.rows,
      write: async values => (await run({ kind: 'write', values })).result!.rows,
    })
    committed = await run({ kind: 'commit' })
  } catch (error) {
    if (transaction.isOpen && !transaction.isLost) await run({ kind: 'rollback' }).catch(() => {})
    if (transaction.held !== undefined) await transaction.held
    throw error
  } finally {
    transaction.release(transaction.isOpen)
  }

  await committed.acknowledge?.(signal)
  return result
}

/** Sends the statements of one transaction, and knows its state on the server, as a driver does. */
class Running {
  status: 'idle' | 'open' | 'failed' = 'idle'
  readonly #executor: SimulatedExecutor
  readonly #session: Session
  readonly #options: TransactionOptions

  constructor(executor: SimulatedExecutor, session: Session, options: TransactionOptions) {
    this.#executor = executor
    this.#session = session
    this.#options = options
  }

  async run(transaction: Transaction<SimulatedLease>, request: Request): Promise<StepOutcome<Rows | null>> {
    const { signal, scope, writePolicy } = this.#options
    const statement = factsOf(request)
    await transaction.latest?.wait(statement, false, signal)
    const step = { statement, standby: request.kind === 'read', session: this.#session, scopes: scopeIds(scope), writePolicy }
    const outcome = await transaction.run(step, ({ asks }) => this.#send(transaction, request, asks))
    if (outcome.error !== undefined) throw signal?.aborted ? signal.reason : outcome.error
    return outcome
  }

  async #send(
    { lease, node }: Transaction<SimulatedLease>,
    request: Request,
    needsPosition: boolean,
  ): Promise<StepAnswer<Rows | null>> {
    const ends = request.kind === 'commit' || request.kind === 'rollback'
    const stop = this.#executor.targetOf(node).watch(lease, this.#options.signal)
    const answering = lease.connection.request(request)
    const positionQuery = needsPosition ? (ends ? capture(lease) : boundOf(lease)) : undefined
    const { result, error } = await answering.then(
      result => ({ result, error: undefined }),
      (error: unknown) => ({ result: undefined, error }),
    )
    const position = await positionQuery
    stop()
    this.status = ends ? 'idle' : error === undefined ? 'open' : 'failed'
    const isRefused = error instanceof ServerError
    const isLost = error !== undefined && !isRefused
    return {
      result,
      error,
      rows: result?.rows,
      isRefused,
      isLost,
      isRolledBack: request.kind === 'rollback',
      position: () => position,
    }
  }
}

function factsOf(request: Request): StatementFacts {
  const { kind } = request
  if (kind === 'begin') return { kind, transactionAfter: 'open', readOnly: request.readOnly === true, commits: false }
  if (kind === 'read' || kind === 'write') return { kind, transactionAfter: 'unchanged', readOnly: false, commits: false }
  return { kind: 'end', transactionAfter: 'closed', readOnly: false, commits: kind === 'commit' }
}
