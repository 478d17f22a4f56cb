/**
 * Notes what the statements of one transaction have done, and for which sessions. One commit covers all these
 * statements. So the position of the commit belongs to every session that took part.
 */
import { policyOf } from '../../../core/execution/execution-context.js'
import { keepWritten } from '../../../core/execution/own-values.js'
import { Position } from '../../../core/position/position.js'
import type { KeptWrite } from '../../../core/routing/session-cache.js'
import type { WritePolicy } from '../../../core/routing/write-policy.js'
import type { Session } from '../../../core/session/session.js'
import type { ScopeId } from '../../../core/token/scope.js'
import type { Lease } from '../connections/lease.js'
import type { PostgresNode } from '../connections/postgres-node.js'
import type { QueryOptions } from '../query-options.js'
import type { Statements } from '../send/statements.js'
import type { Classified } from '../statement/classified.js'
import type { Statement } from '../statement/index.js'

type Rows = readonly Record<string, unknown>[]

/** Rows for the session cache (the user's own recent values). They enter the cache if the transaction commits. */
interface StagedValue {
  readonly write: KeptWrite
  readonly rows: Rows | undefined
}

/** A commit, and whether the server has confirmed it. */
interface Commit {
  readonly position: Position | undefined
  readonly sentAt: number
  readonly acknowledged: boolean
}

export class TransactionRecord {
  readonly #statements: Statements
  readonly #sessions = new Set<Session>()
  /** The sessions that count this transaction as open. */
  readonly #held = new Set<Session>()
  #isReadOnly = false
  #mayHaveWritten = false
  #mayHaveChangedCatalog = false
  /**
   * The scopes (tables, or keys that the application has given) that the transaction may have written. `undefined`:
   * possibly everything.
   */
  #scopes: Set<ScopeId> | undefined = new Set()
  #policy: WritePolicy | undefined
  #staged: StagedValue[] = []

  constructor(statements: Statements) {
    this.#statements = statements
  }

  get sessions(): readonly Session[] {
    return [...this.#sessions]
  }

  /** The write policy of the transaction: it holds back the answer to the COMMIT until enough nodes have applied it. */
  get policy(): WritePolicy | undefined {
    return this.#policy
  }

  get mayHaveWritten(): boolean {
    return this.#mayHaveWritten
  }

  /** To be called before a statement is sent. */
  add(classified: Classified, session: Session | undefined, options: QueryOptions): void {
    const { statement, standby } = classified
    if (session !== undefined) this.#sessions.add(session)
    // A `session` statement counts as a write, too: FETCH runs the query of its cursor.
    if (!standby && statement.kind !== 'begin' && statement.kind !== 'end') {
      this.#mayHaveWritten = true
      this.#policy = policyOf(options.writePolicy, this.#statements.executor.context)
      this.#addScopes(this.#statements.scopesOf(classified, options))
    }
    if (statement.changesCatalog) this.#mayHaveChangedCatalog = true
  }

  #addScopes(scopes: readonly ScopeId[] | undefined): void {
    if (scopes === undefined) this.#scopes = undefined
    else for (const scope of scopes) this.#scopes?.add(scope)
  }

  /**
   * To be called after {@link add}, for a statement of a transaction on the primary. Until the transaction ends, the
   * tokens of its sessions say that they have a write of unknown position. Such a token may be committed with the
   * transaction, in a queue's table for example. It may also be taken before the transaction's first write.
   */
  holdOpen({ kind, readOnly }: Statement): void {
    if (kind === 'begin') this.#isReadOnly = readOnly
    if (this.#isReadOnly && !this.#mayHaveWritten) return
    for (const session of this.#sessions) {
      if (!this.#held.has(session)) session.openTransactions++
      this.#held.add(session)
    }
  }

  /** To be called when the transaction has ended, or its connection is given back. */
  end(): void {
    for (const session of this.#held) session.openTransactions--
    this.#held.clear()
    this.#isReadOnly = false
  }

  /**
   * Whether the position at the transaction's end matters to a session or to a write policy. It does after a ROLLBACK,
   * too. The writes have met other users' rows, and the caller may have given up because of these rows.
   */
  get needsPosition(): boolean {
    return this.#mayHaveWritten && (this.#sessions.size > 0 || this.#policy !== undefined)
  }

  /**
   * Tells the sessions that a COMMIT may have happened, and that its position is not known. So their next read goes
   * to the primary.
   */
  doubt({ writes }: Lease): void {
    for (const session of this.#sessions) session.doubt(writes)
  }

  /** Gives the position of the commit to every session that took part in the transaction. */
  async enterCommit({ node }: PostgresNode, { writes }: Lease, { position, sentAt, acknowledged }: Commit): Promise<void> {
    const scopes = this.#scopes && [...this.#scopes]
    const commit = { node, sentAt, lineage: writes, acknowledged }
    const enter = (session?: Session) => this.#statements.executor.entered(session, position, scopes, commit)
    if (this.#sessions.size === 0) enter()
    await Promise.all([...this.#sessions].map(enter))
  }

  /** Keeps rows until the transaction ends. If it commits, they enter the session cache (the user's own recent values). */
  stage(session: Session, key: string, rows: Rows | undefined): void {
    const { caches } = this.#statements.executor.context
    // The statement has run already. So the primary's present position does not tell which writes it has seen.
    this.#staged.push({ write: caches.begin(session.author, key, Position.zero), rows })
  }

  /**
   * Takes out the rows that `stage` has kept. The function that it returns puts them into the session cache with the
   * position of the commit. Without a position, that function removes the cache's present values for the same keys.
   */
  takeStaged(): (position: Position | undefined) => void {
    const { context } = this.#statements.executor
    // Check for other writes of this user first: once recorded, this commit would count as one of them.
    const staged = this.#staged.map(({ write, rows }) => ({ write, rows: context.caches.isAlone(write) ? rows : undefined }))
    this.#staged = []
    return position => {
      for (const { write, rows } of staged) keepWritten(write, rows, position, context)
    }
  }

  /** Empties the record when no transaction is open any more. The next statement begins a new record. */
  clear(): void {
    if (this.#mayHaveChangedCatalog) this.#statements.classifier.invalidate()
    this.end()
    this.#sessions.clear()
    this.#scopes = new Set()
    this.#policy = undefined
    this.#mayHaveWritten = this.#mayHaveChangedCatalog = false
  }
}
