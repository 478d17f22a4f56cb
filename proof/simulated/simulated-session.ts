/** Sessions on simulated servers, with their reads, writes and transactions. */

import type { Outcome } from '../../src/core/events/outcome.ts'
import { scopeIds } from '../../src/core/position/scope-id.ts'
import type { Ladder } from '../../src/core/routing/ladder.ts'
import type { WritePolicy } from '../../src/core/seam/write-policy.ts'
import { CALLBACK, FLAG, LADDER, oneOf, SCOPE, SIGNAL, TEXT, WRITE_POLICY } from '../../src/core/support/kinds.ts'
import { checkOptions, type Kinds } from '../../src/core/support/options.ts'
import type { Executor } from '../../src/database/executor.ts'
import type { OwnValue } from '../../src/modes/caches/own-values.ts'
import { readSoonest } from '../../src/modes/regions/read-soonest.ts'
import { type ReadScope, regionsFor } from '../../src/modes/scope.ts'
import { Session, type SessionContext, type SessionOptions, type Tokens } from '../../src/modes/sessions/session/session.ts'
import type { SimulatedLease } from './connection-pool.ts'
import type { SimulatedNode } from './simulated-node.ts'
import { type Row, sendRead, sendWrite, type WriteValues } from './statements.ts'
import { tableOf } from './table-log.ts'
import { runTransaction, type SimulatedTransaction, type TransactionOptions } from './transaction.ts'

export interface ReadOptions {
  /** Names for the data that the statement touches, chosen by the application. Default: it may touch everything. */
  readonly scope?: string | readonly string[] | undefined
  /** The name under which the session cache keeps the statement's rows, for the same user. Default: they are not kept. */
  readonly cache?: string | undefined
  /** The ladder for this read. Default: the session's. */
  readonly ladder?: Ladder | undefined
  /** `latest`: this read sees every commit that was acknowledged before it began. Default: the session's guarantee. */
  readonly guarantee?: 'latest' | undefined
  /** Ends the statement early. */
  readonly signal?: AbortSignal | undefined
  /** @internal Gets the outcome of this read. Events name no read, and a read without a session has no `lastOutcome`. */
  readonly onServed?: ((outcome: Outcome) => void) | undefined
}

export interface WriteOptions extends Omit<ReadOptions, 'ladder' | 'guarantee' | 'onServed'> {
  /** Which servers must have applied this write before it counts as done. Default: the policy of the database. */
  readonly writePolicy?: WritePolicy | undefined
  /** Commits as with `synchronous_commit = off`. Default false. */
  readonly asyncCommit?: boolean | undefined
}

const COMMON_OPTIONS = { scope: SCOPE, cache: TEXT, signal: SIGNAL }
const READ_OPTIONS: Kinds<ReadOptions> = { ...COMMON_OPTIONS, ladder: LADDER, guarantee: oneOf('latest'), onServed: CALLBACK }
const WRITE_OPTIONS: Kinds<WriteOptions> = { ...COMMON_OPTIONS, writePolicy: WRITE_POLICY, asyncCommit: FLAG }

/** The parts of a database that its sessions use. */
export interface SimulatedSessionContext extends SessionContext {
  readonly executor: Executor<SimulatedLease, SimulatedNode>
}

/** A session on simulated servers. It reads and writes keys instead of running SQL. Its base class `Session` does the rest. */
export class SimulatedSession extends Session {
  readonly #context: SimulatedSessionContext
  readonly #options: SessionOptions

  constructor(context: SimulatedSessionContext, tokens: Tokens, options: SessionOptions, origin?: SimulatedSession) {
    super(context, tokens, options, origin)
    this.#context = context
    this.#options = options
  }

  /** Reads the keys in one snapshot. */
  read(keys: readonly string[], options: ReadOptions = {}): Promise<readonly Row[]> {
    const { executor } = this.#context
    const elsewhere = regionsFor(this, options, executor.context.regions)
    if (elsewhere === undefined) return readKeys(executor, this, keys, options)
    return readSoonest({
      session: this,
      signal: options.signal,
      context: executor.context,
      elsewhere,
      here: (own, signal) => readKeys(executor, own, keys, { ...options, signal }),
      there: (own, signal) => (own as SimulatedSession).read(keys, { ...options, signal }),
    })
  }

  /** Writes in one transaction. Resolves to the new values, with the values that they replaced. */
  write(values: WriteValues, options: WriteOptions = {}): Promise<readonly Row[]> {
    return writeValues(this.#context.executor, this, values, options)
  }

  /**
   * Runs `work` in a transaction. Commits when `work` resolves, and rolls back when it rejects. `work` never runs
   * twice.
   *
   * If the answer to COMMIT is lost, the method rejects, and the write may exist. So the session's next read goes to
   * the primary.
   */
  transaction<T>(work: (transaction: SimulatedTransaction) => Promise<T>, options: TransactionOptions = {}): Promise<T> {
    return runTransaction(this.#context.executor, this, work, options)
  }

  /** Returns a new session that knows all writes and reads of this one. `merge` joins the two again. */
  fork(): SimulatedSession {
    return new SimulatedSession(this.#context, undefined, this.#options, this)
  }
}

export function readKeys(
  executor: Executor<SimulatedLease, SimulatedNode>,
  scope: ReadScope,
  keys: readonly string[],
  options: ReadOptions,
): Promise<readonly Row[]> {
  checkOptions('read()', options, READ_OPTIONS)
  const { scope: scopes, cache, ladder, signal, guarantee, onServed } = options
  const tables = () => keys.map(tableOf)
  return executor.read(
    scope,
    { ladder, signal, guarantee, onServed, tables, scopes: scopeIds(scopes), own: ownRows(cache) },
    (lease, node, form) => sendRead({ lease, target: executor.targetOf(node), signal }, keys, form),
  )
}

export function writeValues(
  executor: Executor<SimulatedLease, SimulatedNode>,
  scope: Session | 'primary',
  values: WriteValues,
  options: WriteOptions,
): Promise<readonly Row[]> {
  checkOptions('write()', options, WRITE_OPTIONS)
  const { scope: scopes, cache, signal, writePolicy, asyncCommit = false } = options
  return executor.write(scope, { signal, writePolicy, scopes: scopeIds(scopes), own: ownRows(cache) }, (lease, node, plan) =>
    sendWrite({ lease, target: executor.targetOf(node), signal }, values, asyncCommit, plan),
  )
}

function ownRows(key: string | undefined): OwnValue<readonly Row[]> | undefined {
  return key === undefined ? undefined : { key, rowsOf: rows => rows, withRows: rows => rows as readonly Row[] }
}
