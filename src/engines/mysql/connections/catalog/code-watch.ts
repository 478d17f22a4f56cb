/**
 * Knows which names lead to the application's code: views, and tables with triggers. Such code may set a variable or
 * take a lock, unseen in the statement's text. So the connection is reset after the statement, whatever the code does.
 * A read fires no trigger, so a table with triggers counts only for other statements.
 *
 * The list is read from the primary while statements run, and few of them wait for it, such as those with a write policy. If the list is
 * old, as in a quiet application, the statement's connection waits for the next list before its next user. If that list is late, the
 * statement counts as reaching code. A name never leaves the list, since a replica may still have the dropped object.
 */

import { inBackground } from '../../../../core/context/in-background.ts'
import { describeError } from '../../../../core/support/describe-error.ts'
import type { Clock } from '../../../../core/time/clock.ts'
import { settleWithin } from '../../../../core/time/settle-within.ts'
import { stopwatch } from '../../../../core/time/stopwatch.ts'
import {
  isMariadb,
  NAMES_WITH_CODE,
  NAMES_WITH_SEQUENCE,
  type Row,
  type RunQuery,
  seesTriggers,
} from '../../server/internal-queries.ts'
import { HARMLESS } from '../../statement/builtins.ts'
import type { Statement } from '../../statement/statement.ts'

/** A list is read again after half of this time. */
const FRESH_MS = 1_000
/** A list that is slow to read lasts longer, so that it takes at most a tenth of one connection's time. */
const FRESH_PER_MS = 20
/** How long after its internal query a list is awaited. A reset is quicker than a longer wait. */
export const AWAITED_MS = 250
/** The pause after a failed list grows to this multiple of the time that the list has taken. */
export const MAX_PAUSE_FACTOR = 4
const LOG_AFTER = 3

/** A promise: the verdict needs a list that is being read. It never rejects. */
export type ReachesCode = boolean | Promise<boolean>

/** A view, spelled as the server spells it. */
export interface View {
  readonly db: string
  readonly name: string
}

export interface CodeWatchContext {
  readonly clock: Clock
  /** Runs `work` on a connection of Tidemark's own to the primary. `row`: the connection's check. */
  onPrimary<T>(work: (query: RunQuery, row: Row) => Promise<T>): Promise<T> | undefined
  isPrimaryWell(): boolean
  /** New code may have run unnoticed since the last list. */
  onNewCode(): void
  warn(message: string): void
}

export class CodeWatch {
  /** The names through which a read can reach code. Another list of views may add to them. */
  readonly views = new Set<string>()
  readonly #context: CodeWatchContext
  /** The names through which any statement reaches code. */
  readonly #names = new Set<string>()
  readonly #tablesWithTriggers = new Set<string>()
  /** The views of the last list, by their names in lower case. */
  #viewsByName = new Map<string, View[]>()
  #verdicts = new WeakMap<Statement, boolean>()
  /** By the check of a connection: whether it has the list as a prepared statement. */
  readonly #isPrepared = new WeakMap<Row, boolean>()
  #seesTriggers = false
  #hasListed = false
  #dueAt = Number.NEGATIVE_INFINITY
  #freshUntil = Number.NEGATIVE_INFINITY
  #changedAt = Number.NEGATIVE_INFINITY
  /** Settles when the list that is being read has come, or is late. */
  #reading: Promise<unknown> | undefined
  /** Settles when the last list has come or failed, however late. */
  #listed: Promise<void> = Promise.resolve()
  #isLate = false
  #failures = 0

  constructor(context: CodeWatchContext) {
    this.#context = context
  }

  get hasListed(): boolean {
    return this.#hasListed
  }

  /** `sentAt`: for a statement that was sent earlier. A list that has come since then decides, even if it was late. */
  reachesCode(statement: Statement, sentAt?: number): ReachesCode {
    const { kind, words, callsCode } = statement
    if (callsCode || words === undefined) return true
    if (kind === 'begin' || kind === 'end') return false
    const now = sentAt ?? this.#context.clock.now()
    if (now >= this.#dueAt && this.#reading === undefined) inBackground(() => this.#begin())
    if (now < this.#freshUntil) return this.#isListed(statement)
    if (this.#reading === undefined || this.#isLate || (this.#hasListed && this.#isListed(statement))) return true
    return this.#reading.then(() => now >= this.#freshUntil || this.#isListed(statement))
  }

  /** Call it after {@link reachesCode}. Waits for a current list, and resolves to true without one. Never rejects. */
  async mayReadView({ words }: Statement, timeoutMs: number): Promise<boolean> {
    const { clock } = this.#context
    const now = clock.now()
    if (now >= this.#freshUntil) await settleWithin(clock, Math.max(AWAITED_MS, timeoutMs), () => this.#listed)

    return now >= this.#freshUntil || words === undefined || words.some(word => this.views.has(word))
  }

  /** The views of any database that have one of these names. Waits for a current list, or for its failure. Never rejects. */
  async viewsCalled(names: readonly string[]): Promise<readonly View[]> {
    const now = this.#context.clock.now()
    if (now >= this.#dueAt && this.#reading === undefined) inBackground(() => this.#begin())
    if (now >= this.#freshUntil) await this.#listed

    return names.flatMap(name => this.#viewsByName.get(name) ?? [])
  }

  /** Waits for a current list, or for its failure. The list in flight may have begun before this process's DDL. Never rejects. */
  async whenCurrent(): Promise<void> {
    await this.viewsCalled([])
    await this.viewsCalled([])
  }

  /** This process has changed the schema. */
  invalidate(): void {
    this.#changedAt = this.#context.clock.now()
    this.#dueAt = this.#freshUntil = Number.NEGATIVE_INFINITY
  }

  /** A view may take the name of a table with a trigger. That name then counts twice, and so as new code. */
  get #count(): number {
    return this.#names.size + this.#tablesWithTriggers.size
  }

  #isListed(statement: Statement): boolean {
    return (statement.kind === 'write' && !this.#seesTriggers) || this.#namesCode(statement)
  }

  /** Whether the last list has a view, a function or a trigger that the statement may reach. */
  #namesCode(statement: Statement): boolean {
    if (statement.words === undefined) return false

    let verdict = this.#verdicts.get(statement)
    if (verdict === undefined) {
      const mayFire = statement.kind !== 'read'
      verdict = statement.words.some(word => this.#names.has(word) || (mayFire && this.#tablesWithTriggers.has(word)))
      this.#verdicts.set(statement, verdict)
    }
    return verdict
  }

  #begin(): void {
    this.#isLate = false
    this.#listed = this.#read().then(() => {
      this.#reading = undefined
    })
    this.#reading = settleWithin(this.#context.clock, AWAITED_MS, () => this.#listed).then(settled => {
      this.#isLate = 'cause' in settled
    })
  }

  /** Preparing halves the list's cost. A server may refuse that, as at `max_prepared_stmt_count`. */
  async #list(query: RunQuery, check: Row): Promise<readonly Row[]> {
    if (this.#isPrepared.get(check) === false) return query(NAMES_WITH_CODE)
    try {
      if (!this.#isPrepared.has(check)) await query(`PREPARE tidemark_code FROM '${NAMES_WITH_CODE.replaceAll("'", "''")}'`)
      this.#isPrepared.set(check, true)
      return await query('EXECUTE tidemark_code')
    } catch {
      this.#isPrepared.set(check, false)
      return query(NAMES_WITH_CODE)
    }
  }

  async #read(): Promise<void> {
    const { clock, onPrimary, onNewCode, warn } = this.#context
    const tookMs = stopwatch(clock)
    try {
      await onPrimary(async (query, row) => {
        const queriedAt = clock.now()
        const sees = isMariadb(row) || seesTriggers(await query('SHOW GRANTS'))
        const known = this.#count
        const objects = await this.#list(query, row)
        const counting = objects.some(({ kind }) => kind === 'SEQUENCE') ? await query(NAMES_WITH_SEQUENCE) : []
        // A stored function shows in the text, unless it has the name of one that other versions have built in.
        for (const { name, kind } of [...objects, ...counting]) {
          if (kind === 'FUNCTION' && !HARMLESS.has(name!)) continue
          if (kind === 'TRIGGER') this.#tablesWithTriggers.add(name!)
          else this.#names.add(name!)
          if (kind === 'VIEW' || kind === 'FUNCTION') this.views.add(name!)
        }
        this.#viewsByName = viewsIn(objects)
        if (this.#count > known) this.#verdicts = new WeakMap()
        if (this.#count > known && this.#hasListed) onNewCode()
        if (!sees && (this.#seesTriggers || !this.#hasListed)) warn(HIDDEN_TRIGGERS)
        this.#seesTriggers = sees
        this.#hasListed = true
        this.#failures = 0
        if (queriedAt <= this.#changedAt) return
        const freshMs = Math.max(FRESH_MS, Math.min(tookMs(), clock.now() - queriedAt) * FRESH_PER_MS)
        this.#dueAt = queriedAt + freshMs / 2
        this.#freshUntil = queriedAt + freshMs
      })
    } catch (error) {
      this.#dueAt = clock.now() + Math.max(FRESH_MS, tookMs() * Math.min(this.#failures, MAX_PAUSE_FACTOR))
      // The monitor tells of a server that is down.
      if (this.#context.isPrimaryWell() && ++this.#failures === LOG_AFTER) warn(`${NO_LIST}: ${describeError(error)}`)
    } finally {
      tookMs()
    }
  }
}

function viewsIn(objects: readonly Row[]): Map<string, View[]> {
  const views = new Map<string, View[]>()
  for (const { name, kind, db, exact } of objects) {
    if (kind !== 'VIEW') continue
    views.getOrInsert(name!, []).push({ db: db!, name: exact! })
  }
  return views
}

const NO_LIST =
  'each statement is followed by a reset of its connection, because the primary does not list its views and triggers'
const HIDDEN_TRIGGERS =
  'each write is followed by a reset of its connection, because MySQL hides triggers from this user. For faster writes, grant the user TRIGGER on its database'
