/** A simulated server's end of a connection. Runs statements in order, with at most one open transaction. */

import type { ShownEntry } from '../../src/core/engine/entry-board.ts'
import { EXPIRY_MS } from '../../src/modes/commit-wait/entry.ts'
import type { Backend, Connection } from './connection.ts'
import type { MarkTable } from './mark-table.ts'
import type { InternalQuery, KeptDecision } from './protocol.ts'
import { type AnyAnswer, type Row, ServerError, type Snapshots, type Statement } from './protocol.ts'
import type { RowLocks } from './row-locks.ts'
import type { Origin, Version } from './wal.ts'

/** The changes of an open transaction. Other connections see them after the commit. */
export class Transaction {
  readonly readOnly: boolean
  readonly asyncCommit: boolean
  readonly versions: Version[] = []
  readonly own = new Map<string, Version>()
  failed = false
  /** Set if this transaction copies a commit from another region: where that commit is in the other region's log. */
  readonly origin: Origin | undefined
  constructor(readOnly: boolean, asyncCommit: boolean, origin?: Origin) {
    this.readOnly = readOnly
    this.asyncCommit = asyncCommit
    this.origin = origin
  }
}

/** What a connection needs of its server. See `server-process.ts`. */
interface BackendHost {
  readonly data: ReadonlyMap<string, Version>
  readonly backends: Set<ServerBackend>
  readonly locks: RowLocks
  readonly markTable: MarkTable
  readonly writable: boolean
  whenAwake(run: () => void): void
  later(ms: number, run: () => void): unknown
  serviceMs(kind: Statement['kind']): number
  commit(transaction: Transaction, done: () => void): void
  describe(kind: InternalQuery, committed?: readonly Version[]): AnyAnswer
  readLog(from: bigint, snapshots: Snapshots): AnyAnswer
  decide(decision: KeptDecision): boolean
}

type Reply = (answer: AnyAnswer | ServerError) => void

export class ServerBackend implements Backend {
  readonly #server: BackendHost
  readonly #connection: Connection
  readonly #queue: Statement[] = []
  /** The entry of commit wait that this connection shows. */
  entry: ShownEntry | undefined
  #busy = false
  #gone = false
  #transaction: Transaction | undefined
  /** What the last statement has committed. */
  #committed: readonly Version[] | undefined

  constructor(server: BackendHost, connection: Connection) {
    this.#server = server
    this.#connection = connection
  }

  receive(statement: Statement): void {
    this.#server.whenAwake(() => {
      this.#queue.push(statement)
      this.#next()
    })
  }

  closed(): void {
    this.#server.whenAwake(() => this.#close())
  }

  /**
   * The server ends the connection, and the client gets `reason`. If `reason` is `undefined`, the server's host has
   * lost its power, and the client is not told.
   */
  end(reason: string | undefined): void {
    this.#gone = true
    if (reason === undefined) this.#connection.abandoned()
    else this.#connection.closedByServer(reason)
  }

  /** Ends only this connection, like `pg_terminate_backend()`. `reason`: see {@link end}. */
  terminate(reason: string | undefined): void {
    if (!this.#gone) this.end(reason)
    this.#close()
  }

  #close(): void {
    this.#gone = true
    this.#queue.length = 0
    this.#server.backends.delete(this)
    // A commit that has begun goes on. An open transaction is rolled back.
    if (!this.#busy) this.#rollBack()
  }

  #next(): void {
    const statement = this.#busy || this.#gone ? undefined : this.#queue.shift()
    if (statement === undefined) return
    this.#busy = true
    this.#run(statement, answer => {
      this.#busy = false
      if (this.#gone) return this.#rollBack()
      if (answer instanceof ServerError) {
        if (this.#transaction !== undefined) this.#transaction.failed = true
        this.#connection.answerError(answer)
      } else this.#connection.answer(answer, this.#server.serviceMs(statement.kind))
      this.#next()
    })
  }

  #run(statement: Statement, reply: Reply): void {
    const { kind } = statement
    if (kind !== 'log-end') this.#committed = undefined
    if (this.#transaction?.failed && kind !== 'rollback' && kind !== 'commit') reply(failed())
    else if (kind === 'write') this.#write(statement, reply)
    else if (kind === 'commit') this.#commit(reply)
    else if (kind === 'sleep') this.#server.later(statement.ms, () => reply(null))
    else reply(this.#answerTo(statement))
  }

  #answerTo(statement: Exclude<Statement, { readonly kind: 'write' | 'commit' | 'sleep' }>): AnyAnswer | ServerError {
    switch (statement.kind) {
      case 'read':
        return { rows: this.#rowsOf(statement.keys) }
      case 'scan':
        return { rows: [...this.#server.data.values()].filter(({ key }) => key.startsWith(statement.prefix)) }
      case 'begin':
        if (this.#transaction !== undefined) return new ServerError('no-such-transaction', 'a transaction is open already')
        this.#transaction = new Transaction(statement.readOnly ?? false, statement.asyncCommit ?? false)
        return null
      case 'rollback':
        this.#rollBack()
        return null
      case 'decide':
        return this.#server.decide(statement.decision) ? null : new ServerError('read-only', 'a standby takes no decisions')
      case 'mark':
        if (!this.#server.writable) return new ServerError('read-only', 'a standby has no unlogged tables')
        return { mark: this.#server.markTable.run(statement.action) }
      case 'entries':
        return { others: this.#show(statement.text) }
      case 'log':
        return this.#server.readLog(statement.from, statement.snapshots)
      default:
        return this.#server.describe(statement.kind, this.#committed)
    }
  }

  #show(text: string): ShownEntry[] {
    const entry = { text, by: 'a simulated connection' }
    this.entry = entry
    this.#server.later(EXPIRY_MS, () => this.entry === entry && this.terminate('idle for too long'))
    return [...this.#server.backends].flatMap(each => (each === this ? [] : (each.entry ?? [])))
  }

  #rowsOf(keys: readonly string[]): Row[] {
    return keys.map(key => this.#transaction?.own.get(key) ?? this.#server.data.get(key) ?? { key, value: null, prev: null })
  }

  #write(statement: Statement & { readonly kind: 'write' }, reply: Reply): void {
    const open = this.#transaction
    const transaction = open ?? new Transaction(false, statement.asyncCommit ?? false)
    if (!this.#server.writable || transaction.readOnly) {
      reply(new ServerError('read-only', 'cannot write in a read-only transaction'))
      return
    }

    const { values, ifMissing = false } = statement

    const rows: Version[] = []
    const step = (index: number) => {
      const next = values[index]
      if (next === undefined) {
        if (open !== undefined) reply({ rows })
        else this.#finish(transaction, () => reply({ rows }))
        return
      }
      const [key, value] = next
      this.#server.locks.acquire(transaction, key, acquired => {
        if (!acquired) {
          this.#server.locks.release(transaction)
          return reply(new ServerError('lock-timeout', `no lock on ${key} in time`))
        }
        // As in READ COMMITTED, the value that counts is the one after the lock was acquired.
        const present = transaction.own.get(key) ?? this.#server.data.get(key)
        if (ifMissing && present !== undefined) return step(index + 1)
        const prev = present?.value ?? null
        const version = { key, value, prev }
        rows.push(version)
        transaction.versions.push(version)
        transaction.own.set(key, version)
        step(index + 1)
      })
    }

    step(0)
  }

  #commit(reply: Reply): void {
    const transaction = this.#transaction
    if (transaction === undefined) reply(new ServerError('no-such-transaction', 'no transaction is open'))
    else if (transaction.failed) {
      this.#rollBack()
      reply(failed())
    } else {
      this.#transaction = undefined
      this.#finish(transaction, () => reply(null))
    }
  }

  #finish(transaction: Transaction, done: () => void): void {
    this.#committed = transaction.versions
    this.#server.commit(transaction, done)
  }

  #rollBack(): void {
    if (this.#transaction !== undefined) this.#server.locks.release(this.#transaction)
    this.#transaction = undefined
  }
}

function failed(): ServerError {
  return new ServerError('transaction-failed', 'the transaction has failed; nothing of it is kept')
}
