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
/** The time limit for reading the catalog. */
const REFRESH_TIMEOUT_MS = 10_000

/** The shortest time between two warnings that a statement has crashed the SQL parser. An attacker may cause many. */
const WARN_AGAIN_MS = 60_000

/** If the catalog could not be read, Tidemark tries again after these pauses. The last one repeats. */
const RETRY_PAUSES_MS = [1_000, 2_000, 4_000]
const LOCK_NOT_AVAILABLE = '55P03'
/**
 * After an idle period, statements wait at most this long for a new copy of the catalog. If it takes longer, Tidemark
 * uses the old copy.
 */
const RENEWAL_TIMEOUT_MS = 1_000

export interface ClassifierOptions {
  /** Returns the nodes whose catalog can be read, the best one first. */
  readonly nodes: () => Promise<readonly PostgresNode[]> | readonly PostgresNode[]
  readonly clock: Clock
  /** Whether to find out which tables each statement uses. That takes time. */
  readonly tableScopes: boolean
  readonly db: string
  readonly warn: (message: string, cause?: unknown) => void
  /** While this returns true, the catalog is not read. The next statement then waits until it has been read. */
  readonly isIdle?: () => boolean
  /** Called when a new snapshot shows that earlier statements may have left state on their connections unnoticed. */
  readonly onMisjudged?: () => void
}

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
  readonly #options: ClassifierOptions
  #warnedOfCrashAt = Number.NEGATIVE_INFINITY
  /** What the parser found out about each recent SQL text. `undefined` until the parser has been loaded. */
  #cache: StatementCache | undefined
  #snapshot: Catalog = emptyCatalog
  /** What statements are judged by. It differs from the snapshot after a migration that may have changed code. */
  #catalog: Catalog = emptyCatalog
  #timer: Timer | undefined
  /**
   * How many statements that change the catalog (DDL) went through Tidemark. `#changesSeen`: how many of them the
   * snapshot of the catalog certainly includes.
   */
  #changes = 0
  #changesSeen = 0
  /** The number of the last change that may have changed code. */
  #lastCodeChange = 0
  /** How many readings of the catalog are under way. */
  #readings = 0
  /** How many readings have failed since the last one that succeeded. */
  #failures = 0
  #hasWarnedOfLock = false
  #dueAt = Number.POSITIVE_INFINITY
  /** The time at which the readings so far will be within their share again. */
  #withinShareAt = 0
  /** Whether the snapshot of the catalog is too old: a new one was due while the process was idle, and was not taken. */
  #isOutdated = false
  #renewal: Promise<void> | undefined
  /** Aborts when the classifier stops. Then a running query of the catalog ends, too: it may wait for a lock. */
  readonly #stopping = new AbortController()

  constructor(options: ClassifierOptions) {
    this.#options = options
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
    const scopes = this.#options.tableScopes && isCurrent ? anywhere.scopes : undefined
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
    this.#renewal ??= settleWithin(this.#options.clock, RENEWAL_TIMEOUT_MS, () => this.refresh()).then(() => {
      this.#isOutdated = false
      this.#renewal = undefined
    })
    return this.#renewal
  }

  rememberPrimary(text: string): void {
    this.#cache?.get(text).judgedBy(this.#catalog).refuse()
  }

  /**
   * To be called after DDL. `changesCode`: see `Statement`. Then the snapshot may take a function for harmless that now
   * writes, or sets a tenant. So it does not count for the application's code any more.
   */
  invalidate(changesCode: boolean): void {
    this.#changes++
    if (changesCode) {
      this.#lastCodeChange = this.#changes
      if (this.#catalog === this.#snapshot) this.#catalog = this.#snapshot.withUnknownCode()
    }
    this.#refreshSoon()
  }

  /**
   * Copies the catalog from the first node that answers. If no node answers, the old copy stays in use. Never rejects.
   * Does not keep the process alive: see `keepAliveFor`.
   */
  async refresh(): Promise<void> {
    const { clock } = this.#options
    this.#timer?.cancel()
    this.#dueAt = Number.POSITIVE_INFINITY
    const begunAt = clock.now()
    const changes = this.#changes
    this.#readings++
    try {
      this.#use(await this.#read(), changes)
      this.#withinShareAt = Math.max(this.#withinShareAt, begunAt) + (clock.now() - begunAt) / READING_SHARE
      this.#failures = 0
      this.#hasWarnedOfLock = false
    } catch (cause) {
      this.#failures++
      this.#tellOfFailure(cause)
    }
    this.#readings--
    this.#schedule(RETRY_PAUSES_MS[Math.min(this.#failures, RETRY_PAUSES_MS.length) - 1] ?? REFRESH_INTERVAL_MS)
    if (this.#changes !== changes) this.#refreshSoon()
  }

  stop(): void {
    this.#stopping.abort()
    this.#timer?.cancel()
  }

  async #read(): Promise<Catalog> {
    const text = this.#options.tableScopes ? catalogQuery : plainCatalogQuery
    const inBackground = { signal: this.#stopping.signal, keepAlive: false }
    let cause: unknown = new Error('no node can be asked')
    for (const node of await this.#options.nodes()) {
      try {
        return buildCatalog(await node.ask<CatalogRow>(text, REFRESH_TIMEOUT_MS, inBackground))
      } catch (error) {
        // A replica has the same lock, or it is behind and has an older catalog.
        if (isLocked(error)) throw error
        cause = error
      }
    }
    throw cause
  }

  /** Goes over to a new snapshot, which includes the first `changes` changes. */
  #use(snapshot: Catalog, changes: number): void {
    const wasMisjudged = this.#snapshot !== emptyCatalog && snapshot.hasMoreEffectsThan(this.#snapshot)
    this.#snapshot = snapshot
    this.#changesSeen = changes
    this.#catalog = changes < this.#lastCodeChange ? snapshot.withUnknownCode() : snapshot
    if (wasMisjudged) this.#options.onMisjudged?.()
  }

  #tellOfFailure(cause: unknown): void {
    const { db, warn } = this.#options
    if (this.#stopping.signal.aborted) return
    if (isLocked(cause) && !this.#hasWarnedOfLock) {
      this.#hasWarnedOfLock = true
      warn(
        'the catalog could not be read, because a migration holds a lock on a view or on one of its tables. Until it ends, statements with names that Tidemark does not know run on the primary',
        cause,
      )
    } else publish('tidemark:warning', () => ({ db, message: 'the catalog could not be read', cause }))
  }

  #warnOfCrash(text: string): void {
    const now = this.#options.clock.now()
    if (now - this.#warnedOfCrashAt < WARN_AGAIN_MS) return
    this.#warnedOfCrashAt = now
    this.#options.warn(
      `the SQL parser crashed on a statement of ${text.length} characters, which is nested too deeply: ${text.slice(0, 80)}… Such a statement runs on the primary. Other statements are not affected: Tidemark replaces the parser`,
    )
    parserReplacement()?.catch(cause => {
      this.#options.warn(
        'the SQL parser could not be replaced. New statements run on the primary until this process is restarted',
        cause,
      )
    })
  }

  #refreshSoon(): void {
    // One reading at a time, and a failed one has its own pause. Otherwise readings would pile up behind a lock.
    if (this.#readings > 0 || this.#failures > 0) return
    const allowedAt = this.#withinShareAt - SPARE_READING_MS / READING_SHARE
    this.#schedule(Math.max(REFRESH_SOON_MS, allowedAt - this.#options.clock.now()))
  }

  #schedule(delayMs: number): void {
    const dueAt = this.#options.clock.now() + delayMs
    if (this.#stopping.signal.aborted || dueAt >= this.#dueAt) return
    this.#dueAt = dueAt
    this.#timer?.cancel()
    this.#timer = this.#options.clock.setTimer(() => {
      this.#isOutdated = this.#options.isIdle?.() === true
      if (this.#isOutdated) this.#dueAt = Number.POSITIVE_INFINITY
      else void this.refresh()
    }, delayMs)
  }
}

function isLocked(error: unknown): boolean {
  return (error as { readonly code?: unknown } | undefined)?.code === LOCK_NOT_AVAILABLE
}
