/** Caches the results of parsing SQL texts, and of looking up their names in PostgreSQL's catalog. */
import { LRUCache } from 'lru-cache'
import type { Catalog } from './catalog/catalog.ts'
import { CRASHED, isParserUsable, PAUSED, requireParser } from './parser/parser.ts'
import { analyse, unknownStatement } from './text/analyse.ts'
import { MAX_SHORTENED, shortened, skimmed } from './text/long-text.ts'
import type { SessionUse } from './text/session-use.ts'
import { holdsForAllValues, shapeOf } from './text/shape.ts'
import type { Statement } from './text/statement.ts'
import { reachedUse } from './verdict/reached-use.ts'
import { reachesCode } from './verdict/reaches-code.ts'
import { type StateUse, stateUse } from './verdict/state-use.ts'
import { tableScopes } from './verdict/table-scopes.ts'
import { isProvenRead, refusal, type StandbyVerdict, standbyVerdict, writesElsewhere } from './verdict/verdict.ts'
import { versionCheckOf } from './verdict/version-check.ts'

/**
 * The facts about one SQL text that depend on PostgreSQL's catalog, such as whether it may run on a standby. Each
 * fact is computed when it is first needed.
 */
export class Classification {
  readonly catalog: Catalog
  readonly #statement: Statement
  #verdict: StandbyVerdict | undefined
  #isProvenRead: boolean | undefined
  #isRemote: boolean | undefined
  #reachesCode: boolean | undefined
  #state: StateUse | undefined
  #use: SessionUse | undefined
  #scopes: { readonly names: readonly string[] | undefined } | undefined
  #versionCheck: { readonly sql: string | undefined } | undefined
  #isRefused = false

  constructor(statement: Statement, catalog: Catalog) {
    this.#statement = statement
    this.catalog = catalog
  }

  get verdict(): StandbyVerdict {
    this.#verdict ??= standbyVerdict(this.#statement, this.catalog)
    return this.#verdict
  }

  /** See `isProvenRead`. */
  get isProvenRead(): boolean {
    this.#isProvenRead ??= isProvenRead(this.#statement, this.catalog)
    return this.#isProvenRead && !this.#isRefused
  }

  /** See `writesElsewhere`. */
  get isRemote(): boolean {
    this.#isRemote ??= writesElsewhere(this.#statement, this.catalog)
    return this.#isRemote
  }

  /** See `reachesCode`. */
  get reachesCode(): boolean {
    this.#reachesCode ??= reachesCode(this.#statement, this.catalog)
    return this.#reachesCode
  }

  get state(): StateUse {
    this.#state ??= stateUse(this.#statement, this.catalog)
    return this.#state
  }

  /** See `reachedUse`. */
  get use(): SessionUse {
    this.#use ??= reachedUse(this.#statement, this.catalog, !this.isProvenRead)
    return this.#use
  }

  /** See `tableScopes`. */
  get scopes(): readonly string[] | undefined {
    this.#scopes ??= { names: tableScopes(this.#statement, this.catalog) }
    return this.#scopes.names
  }

  /** See `versionCheckOf`. */
  get versionCheck(): string | undefined {
    this.#versionCheck ??= { sql: versionCheckOf(this.#statement, this.catalog) }
    return this.#versionCheck.sql
  }

  /** Whether a standby has refused the text, and the primary has run it. */
  get isRefused(): boolean {
    return this.#isRefused
  }

  refuse(): void {
    this.#isRefused = true
    this.#verdict = REFUSED
  }
}

const REFUSED = refusal('a standby refused it before')

/**
 * The facts about one SQL text: those from parsing it, and the latest ones from the catalog. Both are kept, so a
 * repeated text is not analysed again.
 */
export class ClassifiedStatement {
  readonly statement: Statement
  #anywhere: Classification | undefined
  #onPath: Classification | undefined
  #coveredBy: Catalog | undefined

  constructor(statement: Statement) {
    this.statement = statement
  }

  /** See `Catalog.covers`. */
  isCoveredBy(catalog: Catalog): boolean {
    if (this.#coveredBy !== catalog && catalog.covers(this.statement)) this.#coveredBy = catalog
    return this.#coveredBy === catalog
  }

  /**
   * Returns the facts about the text that depend on `catalog`. Remembers them for two catalogs: the latest one for
   * any search path, and the latest one for a single search path.
   */
  classifyWith(catalog: Catalog): Classification {
    if (this.#anywhere?.catalog === catalog) return this.#anywhere
    if (this.#onPath?.catalog === catalog) return this.#onPath

    const classification = new Classification(this.statement, catalog)
    if (catalog.isOnPath) this.#onPath = classification
    else this.#anywhere = classification
    return classification
  }
}

export interface StatementCacheOptions {
  /** How many texts to keep, and how many shapes. Default 5,000. */
  readonly maxStatements?: number
  /** How many characters to keep, for all texts together, and again for all shapes. Default 8 Mi (8,388,608). */
  readonly maxTotalCharacters?: number
  /**
   * The length of the longest text that is parsed, in characters. For longer ones, see `long-text.ts`.
   * Default 64 Ki (65,536). Parsing that much takes about 15 ms.
   */
  readonly maxCharacters?: number
  /** Called with each text that crashes the parser. */
  readonly onCrash?: (text: string) => void
}

export const STATEMENT_CACHE_DEFAULTS = Object.freeze({
  maxStatements: 5_000,
  maxTotalCharacters: 8 * 1024 * 1024,
  maxCharacters: 64 * 1024,
}) satisfies Required<Omit<StatementCacheOptions, 'onCrash'>>

/**
 * Analyses SQL texts and keeps the results. When it is full, it drops the least recently used ones. A known text
 * costs less than 100 ns. Any other text is parsed, unless its shape is known (`shape.ts`). Texts of one shape share
 * their result, including a standby's refusal, as the calls of one text with parameters do.
 *
 * The constructor throws `ConfigurationError` unless `loadParser()` has resolved. Nothing else throws.
 */
export class StatementCache {
  readonly #entries: LRUCache<string, ClassifiedStatement>
  /** Separate, so that texts which never come again do not evict their shapes. `false`: the values matter. */
  readonly #shapes: LRUCache<string, ClassifiedStatement | false>
  readonly #maxCharacters: number
  readonly #onCrash: ((text: string) => void) | undefined
  /** Long texts hardly come again, and would push the others out. But each is judged several times on its way. */
  readonly #long = new LRUCache<string, ClassifiedStatement>({
    max: 16,
    maxSize: 4 * MAX_SHORTENED,
    sizeCalculation: (_, text) => text.length,
  })
  /** Never cached, because the text may be parsed a moment later. */
  readonly #notNow = new ClassifiedStatement(unknownStatement(PAUSED))
  /** The most recently used of `#entries`. A statement is looked up several times on its way. */
  #lastText: string | undefined
  #last = this.#notNow

  constructor(options: StatementCacheOptions = {}) {
    requireParser()
    const { maxStatements, maxTotalCharacters, maxCharacters } = { ...STATEMENT_CACHE_DEFAULTS, ...options }
    // Each text counts as at least its share of the characters. The option `max` would allocate all memory at once.
    const share = Math.max(1, Math.floor(maxTotalCharacters / maxStatements))
    const limits = {
      maxSize: Math.min(maxTotalCharacters, share * maxStatements),
      sizeCalculation: (_: unknown, text: string) => Math.max(share, text.length),
    }
    this.#entries = new LRUCache<string, ClassifiedStatement>(limits)
    this.#shapes = new LRUCache<string, ClassifiedStatement | false>(limits)
    this.#maxCharacters = maxCharacters
    this.#onCrash = options.onCrash
  }

  /** How many texts are kept now. */
  get size(): number {
    return this.#entries.size
  }

  get(text: string): ClassifiedStatement {
    if (text === this.#lastText) return this.#last

    let classified = this.#entries.get(text)
    if (classified === undefined) {
      if (!isParserUsable()) return this.#notNow
      if (text.length > this.#maxCharacters) return this.#long.get(text) ?? this.#addLong(text)

      classified = this.#byShape(text) ?? this.#classified(text, analyse(text))
      this.#entries.set(text, classified)
    }

    this.#lastText = text
    this.#last = classified
    return classified
  }

  /** `undefined`: the text itself must be parsed. */
  #byShape(text: string): ClassifiedStatement | undefined {
    const shape = shapeOf(text)
    if (shape === undefined) return undefined
    const known = this.#shapes.get(shape)
    if (known !== undefined) return known || undefined

    const statement = analyse(shape)
    // The text is nested as deeply as its shape, so it would crash the parser again.
    if (statement.reason === CRASHED) return this.#classified(text, statement)

    const shared = holdsForAllValues(shape, statement) && new ClassifiedStatement(statement)
    this.#shapes.set(shape, shared)
    return shared || undefined
  }

  #classified(text: string, statement: Statement): ClassifiedStatement {
    if (statement.reason === CRASHED) this.#onCrash?.(text)
    // The server may accept what the parser rejects: it may be newer.
    return new ClassifiedStatement(statement.kind === 'unknown' ? skimmed(text, statement) : statement)
  }

  #addLong(text: string): ClassifiedStatement {
    const short = shortened(text) ?? text
    let classified = short.length <= this.#maxCharacters ? this.get(short) : undefined
    // A number is not allowed in every place of a parameter.
    if (classified === undefined || classified.statement.kind === 'unknown' || classified.statement.isSkimmed)
      classified = new ClassifiedStatement(
        skimmed(short, unknownStatement(`it is longer than ${this.#maxCharacters} characters`)),
      )
    this.#long.set(text, classified)
    return classified
  }
}
