/**
 * Decides whether a statement may run on a replica. This depends on the functions and tables that the statement uses.
 * So this file keeps a copy of the catalog (the server's lists of functions and tables), and renews it regularly.
 */
import { publish } from '../../core/events/events.js'
import type { Clock, Timer } from '../../core/support/clock.js'
import { settleWithin } from '../../core/support/settle-within.js'
import type { Classified } from './classified.js'
import type { PostgresNode } from './postgres-node.js'
import {
  buildCatalog,
  type Catalog,
  type CatalogRow,
  catalogQuery,
  emptyCatalog,
  isParserLoaded,
  parserReplacement,
  plainCatalogQuery,
  type SearchPath,
  StatementCache,
  unknownStatement,
} from './statement/index.js'

/** How often Tidemark reads the catalog again. So it notices within a minute when another program makes a function volatile. */
const REFRESH_INTERVAL_MS = 60_000
/**
 * After a sign that the catalog has changed, Tidemark reads it again with this delay. Signs are DDL that was sent
 * through Tidemark, and an unknown name in a statement.
 */
const REFRESH_SOON_MS = 250
/**
 * The share of the time that Tidemark spends on reading the catalog, in the long run. A program may use unknown names
 * again and again, or create a table for each request. Without a limit, Tidemark would then read the catalog all the
 * time.
 */
const READING_SHARE = 0.1
/**
 * How much reading may go beyond that share. So one slow reading does not put off the next one. That is common: a
 * process starts on a busy machine, and then runs its migrations.
 */
const SPARE_READING_MS = 3_000
/** The time limit for reading the catalog. Another program may hold a lock that the query needs. */
const REFRESH_TIMEOUT_MS = 10_000

/** The shortest time between two warnings that a statement has crashed the SQL parser. An attacker may cause many. */
const WARN_AGAIN_MS = 60_000

/** If the catalog could not be read, Tidemark tries again after this time. */
const REFRESH_AGAIN_MS = 1_000
/**
 * After an idle period, statements wait at most this long for a new copy of the catalog. If it takes longer, Tidemark
 * uses the old copy.
 */
const RENEWAL_TIMEOUT_MS = 1_000

type Warn = (message: string, cause?: unknown) => void

const unknown = (reason: string): Classified => ({ statement: unknownStatement(reason), standby: false, state: 'any' })
const NOTHING = unknown('it has no text')
const AMBIGUOUS = unknown('it has a backslash, and the meaning of backslashes on its connection is not known')
const NOT_YET = unknown('the parser is not loaded yet')

/**
 * Decides whether a statement may run on a replica, by PostgreSQL's parser and a snapshot (a copy) of the catalog.
 * Before the first snapshot, a statement counts as a read only if it uses no names of tables or functions. All others
 * go to the primary.
 */
export class CatalogClassifier {
  readonly #nodes: () => Promise<readonly PostgresNode[]> | readonly PostgresNode[]
  readonly #isIdle: () => boolean
  readonly #clock: Clock
  readonly #db: string
  readonly #warn: Warn
  #warnedOfCrashAt = Number.NEGATIVE_INFINITY
  /** What the parser found out about each recent SQL text. `undefined` until the parser has been loaded. */
  #cache: StatementCache | undefined
  readonly #tableScopes: boolean
  #catalog: Catalog = emptyCatalog
  #timer: Timer | undefined
  /**
   * How many statements that change the catalog (DDL) went through Tidemark. `#changesSeen`: how many of them the
   * snapshot of the catalog certainly includes.
   */
  #changes = 0
  #changesSeen = 0
  #dueAt = Number.POSITIVE_INFINITY
  /** The time at which the readings so far will be within their share again. */
  #withinShareAt = 0
  /** Whether the snapshot of the catalog is too old: a new one was due while the process was idle, and was not taken. */
  #isOutdated = false
  #renewal: Promise<void> | undefined
  /** Aborts when the classifier stops. Then a running query of the catalog ends, too: it may wait for a lock. */
  readonly #stopping = new AbortController()

  /**
   * - `nodes` returns the nodes whose catalog can be read, the best one first.
   * - `tableScopes`: whether to find out which tables each statement uses. That takes time.
   * - While `isIdle` returns true, the catalog is not read. The next statement then waits until it has been read.
   */
  constructor(
    nodes: () => Promise<readonly PostgresNode[]> | readonly PostgresNode[],
    clock: Clock,
    tableScopes: boolean,
    db: string,
    warn: Warn,
    isIdle = () => false,
  ) {
    this.#db = db
    this.#warn = warn
    this.#nodes = nodes
    this.#isIdle = isIdle
    this.#clock = clock
    this.#tableScopes = tableScopes
  }

  classify(text: string | undefined, path: SearchPath = this.#catalog.path): Classified {
    if (text === undefined) return NOTHING
    if (this.#cache === undefined) {
      if (!isParserLoaded()) return NOT_YET
      this.#cache = new StatementCache({ onCrash: crashed => this.#warnOfCrash(crashed) })
    }
    const known = this.#cache.get(text)
    const { statement } = known
    if (path === null && statement.hasBackslash) return AMBIGUOUS
    const anywhere = known.judgedBy(this.#catalog)
    if (anywhere.verdict.unknown) this.#refreshSoon()
    // After our own DDL, an older snapshot may lack a trigger. Then a write could touch more tables than it seems to.
    const isCurrent = this.#changes === this.#changesSeen
    const scopes = this.#tableScopes && isCurrent ? anywhere.scopes : undefined
    const { onlyReads } = anywhere
    if (statement.hint !== undefined) {
      const standby = anywhere.verdict.allowed
      return { statement, standby, onlyReads, forced: standby && !onlyReads, state: anywhere.state, scopes }
    }
    // The snapshot found an obstacle, but perhaps in another function of the same name. The search path tells which
    // function the statement calls.
    const isRefused = statement.kind === 'read' && !anywhere.verdict.allowed
    const isDoubtful = path !== null && (anywhere.state === 'any' || isRefused)
    const { verdict, state } = isDoubtful ? known.judgedBy(this.#catalog.onPath(path)) : anywhere
    const standby = verdict.allowed && !anywhere.isRefused
    return { statement, standby, onlyReads, state, scopes, path: isDoubtful || statement.hasBackslash ? path : undefined }
  }

  writesElsewhere(text: string | undefined): boolean {
    return text !== undefined && this.#cache?.get(text).judgedBy(this.#catalog).isRemote === true
  }

  renewIfOutdated(): Promise<void> | undefined {
    if (!this.#isOutdated) return undefined
    this.#renewal ??= settleWithin(this.#clock, RENEWAL_TIMEOUT_MS, () => this.refresh()).then(() => {
      this.#isOutdated = false
      this.#renewal = undefined
    })
    return this.#renewal
  }

  rememberPrimary(text: string): void {
    this.#cache?.get(text).judgedBy(this.#catalog).refuse()
  }

  invalidate(): void {
    this.#changes++
    this.#refreshSoon()
  }

  /**
   * Copies the catalog from the first node that answers. If no node answers, the old copy stays in use. Never rejects.
   * Does not keep the process alive: see `keepAliveFor`.
   */
  async refresh(): Promise<void> {
    // This snapshot may miss changes from here on. So they schedule another one.
    this.#dueAt = Number.POSITIVE_INFINITY
    const begunAt = this.#clock.now()
    const changes = this.#changes
    const text = this.#tableScopes ? catalogQuery : plainCatalogQuery
    const inBackground = { signal: this.#stopping.signal, keepAlive: false }
    let cause: unknown = new Error('no node can be asked')
    for (const node of await this.#nodes()) {
      try {
        this.#catalog = buildCatalog(await node.ask<CatalogRow>(text, REFRESH_TIMEOUT_MS, inBackground))
        this.#changesSeen = changes
        cause = undefined
        break
      } catch (error) {
        cause = error
      }
    }
    this.#withinShareAt = Math.max(this.#withinShareAt, begunAt) + (this.#clock.now() - begunAt) / READING_SHARE
    if (cause !== undefined && !this.#stopping.signal.aborted)
      publish('tidemark:warning', () => ({ db: this.#db, message: 'the catalog could not be read', cause }))
    this.#schedule(cause === undefined ? REFRESH_INTERVAL_MS : REFRESH_AGAIN_MS)
  }

  stop(): void {
    this.#stopping.abort()
    this.#timer?.cancel()
  }

  #warnOfCrash(text: string): void {
    const now = this.#clock.now()
    if (now - this.#warnedOfCrashAt < WARN_AGAIN_MS) return
    this.#warnedOfCrashAt = now
    this.#warn(
      `the SQL parser crashed on a statement of ${text.length} characters, which is nested too deeply: ${text.slice(0, 80)}… Such a statement runs on the primary. Other statements are not affected: Tidemark replaces the parser`,
    )
    parserReplacement()?.catch(cause => {
      this.#warn('the SQL parser could not be replaced. New statements run on the primary until this process is restarted', cause)
    })
  }

  #refreshSoon(): void {
    const allowedAt = this.#withinShareAt - SPARE_READING_MS / READING_SHARE
    this.#schedule(Math.max(REFRESH_SOON_MS, allowedAt - this.#clock.now()))
  }

  #schedule(delayMs: number): void {
    const dueAt = this.#clock.now() + delayMs
    if (this.#stopping.signal.aborted || dueAt >= this.#dueAt) return
    this.#dueAt = dueAt
    this.#timer?.cancel()
    this.#timer = this.#clock.setTimer(() => {
      this.#isOutdated = this.#isIdle()
      if (this.#isOutdated) this.#dueAt = Number.POSITIVE_INFINITY
      else void this.refresh()
    }, delayMs)
  }
}
