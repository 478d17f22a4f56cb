/**
 * Reads the definitions of the views that statements name, and of the views and stored functions behind them. An application
 * without views causes no query.
 *
 * They are read again while statements use them, so another program's migration is noticed within about a second. If that fails,
 * the last ones count.
 */
import { isDeepStrictEqual } from 'node:util'
import { inBackground } from '../../../../core/context/in-background.ts'
import type { Clock } from '../../../../core/time/clock.ts'
import { settleWithin } from '../../../../core/time/settle-within.ts'
import { stopwatch } from '../../../../core/time/stopwatch.ts'
import type { RunQuery } from '../../server/internal-queries.ts'
import { type Definition, Definitions, type Dependence, namesUsedBy } from '../../statement/definitions.ts'
import { AWAITED_MS, type CodeWatchContext } from './code-watch.ts'

/** Definitions are read again after this time. After twice as long, a read waits for that. */
const DUE_MS = 1_000
/** Definitions that are slow to read last longer. */
const DUE_PER_MS = 20
/** A new view may take several queries. Its reads wait this long, and then the primary serves them. */
const FIRST_AWAITED_MS = 1_000

export interface ViewDefinitionsContext {
  readonly clock: Clock
  /** Runs `work` on the primary, or on a replica while the primary is down. */
  readonly onServer: CodeWatchContext['onPrimary']
  isView(name: string): boolean
  onFailure(error: unknown): void
}

/** Names are compared in hexadecimal, which means the same under every `sql_mode` and character set. */
function definitionsQuery(names: Iterable<string>): string {
  const list = [...names].map(name => `'${Buffer.from(name).toString('hex').toUpperCase()}'`).join()
  return `SELECT 'view' AS kind, LOWER(table_name) AS name, view_definition AS text FROM information_schema.VIEWS
      WHERE HEX(LOWER(table_name)) IN (${list}) AND table_schema <> 'sys'
    UNION ALL SELECT 'function', LOWER(routine_name), routine_definition FROM information_schema.ROUTINES
      WHERE HEX(LOWER(routine_name)) IN (${list}) AND routine_schema <> 'sys' AND routine_type = 'FUNCTION' LIMIT 1000000`
}

export class ViewDefinitions {
  readonly #context: ViewDefinitionsContext
  readonly #wanted = new Set<string>()
  /** The names whose definitions were read after this process's last DDL. */
  #known: ReadonlySet<string> = new Set()
  #rows: readonly Definition[] = []
  #definitions = new Definitions([])
  #changes = 0
  #dueAt = Number.NEGATIVE_INFINITY
  #staleAt = Number.NEGATIVE_INFINITY
  #retryAt = Number.NEGATIVE_INFINITY
  /** Settles when the definitions that are being read have come, or are late. */
  #reading: Promise<unknown> | undefined

  constructor(context: ViewDefinitionsContext) {
    this.#context = context
  }

  /** `undefined`: the definition has not been read. */
  dependenceOf(view: string): Dependence | undefined {
    return this.#known.has(view) ? this.#definitions.dependenceOf(view) : undefined
  }

  /** Reads the definitions if that is due. Returns a promise if a read of these views should wait. It never rejects. */
  refresh(views: readonly string[]): Promise<unknown> | undefined {
    const now = this.#context.clock.now()
    const isNew = views.some(view => !this.#known.has(view))
    if (isNew) for (const view of views) this.#wanted.add(view)

    if (this.#reading === undefined && (isNew || now >= this.#dueAt) && now >= this.#retryAt)
      inBackground(() => this.#begin(isNew ? FIRST_AWAITED_MS : AWAITED_MS))
    return isNew || now >= this.#staleAt ? this.#reading : undefined
  }

  /** This process has changed the schema. */
  invalidate(): void {
    this.#changes++
    this.#known = new Set()
  }

  #begin(awaitedMs: number): void {
    const done = this.#read().then(() => {
      this.#reading = undefined
    })
    this.#reading = settleWithin(this.#context.clock, awaitedMs, () => done)
  }

  async #read(): Promise<void> {
    const { clock, onServer, onFailure } = this.#context
    const tookMs = stopwatch(clock)
    try {
      await onServer(async query => {
        const [queriedAt, changes] = [clock.now(), this.#changes]
        const { names, rows } = await this.#readWanted(query)
        if (changes !== this.#changes) return

        if (!isDeepStrictEqual(rows, this.#rows)) this.#definitions = new Definitions(rows)
        this.#rows = rows
        this.#known = names
        const dueMs = Math.max(DUE_MS, Math.min(tookMs(), clock.now() - queriedAt) * DUE_PER_MS)
        this.#dueAt = queriedAt + dueMs
        this.#staleAt = queriedAt + 2 * dueMs
      })
    } catch (error) {
      this.#retryAt = clock.now() + Math.max(DUE_MS, tookMs())
      onFailure(error)
    } finally {
      tookMs()
    }
  }

  /** A name that a definition uses stays wanted, so the next time one query is enough. */
  async #readWanted(query: RunQuery): Promise<{ names: ReadonlySet<string>; rows: readonly Definition[] }> {
    const names = new Set<string>()
    const rows: Definition[] = []

    while (names.size < this.#wanted.size) {
      const next = this.#wanted.difference(names)
      for (const name of next) names.add(name)

      for (const { kind, name, text } of await query(definitionsQuery(next))) {
        const definition: Definition = { kind: kind === 'view' ? 'view' : 'function', name: name ?? '', text: text ?? '' }
        rows.push(definition)
        for (const used of namesUsedBy(definition, this.#context.isView)) this.#wanted.add(used)
      }
    }

    return { names, rows }
  }
}
