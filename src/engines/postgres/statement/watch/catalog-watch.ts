/**
 * Keeps Tidemark's knowledge of PostgreSQL's catalog: looks names up when statements first use them, and notices
 * migrations. All of that happens in the background. Meanwhile the primary serves.
 *
 * **Migrations.** Behind the monitor's query, Tidemark asks for the fingerprint of the objects that it knows. If
 * that has changed, it looks their names up again. Its knowledge is *certain* while a matching fingerprint is less
 * than a second old, and was asked for after the last DDL that went through this process. So a late or failed check
 * cannot make old knowledge count for longer. DDL causes no check by itself: an installer sends hundreds in a row.
 */
import type { Cluster } from '../../../../core/cluster/cluster.ts'
import { inBackground } from '../../../../core/context/in-background.ts'
import type { OperatorLog } from '../../../../core/events/operator-log.ts'
import type { Clock, Timer } from '../../../../core/time/clock.ts'
import { stopwatch } from '../../../../core/time/stopwatch.ts'
import type { Catalog } from '../catalog/catalog.ts'
import type { RunCatalogQuery } from '../catalog/catalog-query.ts'
import { codeOf } from '../catalog/error-code.ts'
import { NameList } from '../catalog/name-list.ts'
import { leavesMoreThan } from '../verdict/reached-use.ts'
import { addBesideLocks, LOCK_NOT_AVAILABLE } from './beside-locks.ts'
import { FingerprintChecks } from './fingerprint-checks.ts'
import { type CatalogSource, type Confirm, Knowledge } from './knowledge.ts'
import { ReplicaConfirmation } from './replica-confirmation.ts'

/** The shortest time between two checks of the fingerprint. With more than 1,000 known objects it grows with their number. */
const CHECK_EVERY_MS = 400
const MS_PER_OBJECT = 0.4
/** A check counts for this long after the next one is due, or for half of the time between them. */
const GRACE_MS = 600
/** A check stops waiting for a replica this long before certainty ends, so that the primary can still answer in time. */
const PRIMARY_ANSWER_MS = 150
/** A look-up begins this long after the first new name. So it takes many names along, and the first answers come first. */
const GATHER_MS = 50
/** The share of the time that look-ups may take in the long run. A program may use a new name in each request. */
const READING_SHARE = 0.1
/** How much may go beyond that share: at the start, and after a migration. */
const SPARE_READING_MS = 3_000
/** A longer pause for the sake of that share is logged, once. */
const LOGGED_PAUSE_MS = 5_000
const LOOK_UP_TIMEOUT_MS = 10_000
/** The pauses after look-ups that have failed. The last one repeats. After a lock the second does, since other names wait. */
const RETRY_PAUSES_MS = [0, 1_000, 2_000, 4_000]
/** With more names, Tidemark forgets them all, and learns again those that are still in use. */
const MAX_NAMES = 50_000

export interface CatalogWatchOptions {
  readonly cluster: Cluster
  readonly nodes: () => readonly CatalogSource[]
  readonly clock: Clock
  /** Whether `scopes: 'tables'` needs the tables of each statement, with all their partitions. That takes time. */
  readonly tableScopes: boolean
  readonly log: OperatorLog
  /** Makes an idle process ask its servers again. Never rejects. */
  readonly wake?: () => Promise<void>
}

export class CatalogWatch {
  readonly #options: CatalogWatchOptions
  readonly #checks: FingerprintChecks
  readonly #replicas: ReplicaConfirmation
  #known = new Knowledge()
  #wanted = new NameList()
  #changes = 0
  #checking: Promise<void> | undefined
  #queriedAt = Number.NEGATIVE_INFINITY
  #learning: { readonly done: Promise<void>; readonly stop: AbortController; readonly from: CatalogSource } | undefined
  #timer: Timer | undefined
  #failures = 0
  /** How many of those failures were not caused by a lock. */
  #refusals = 0
  #retryAt = Number.NEGATIVE_INFINITY
  /** The time at which the look-ups so far will be within their share again. */
  #withinShareAt = 0
  #isStopped = false
  #learningSince = 0

  constructor(options: CatalogWatchOptions) {
    this.#options = options
    this.#checks = new FingerprintChecks(options.clock, (message, cause) => options.log.warn(message, cause))
    this.#replicas = new ReplicaConfirmation(options.clock, () => this.#sources())
    options.cluster.onChange(node => {
      if (node === this.#learning?.from.node && !node.health.reachable)
        this.#learning.stop.abort(new Error('its server does not respond'))
      if (this.#isDue(options.clock.now()) && node === this.#sources()[0]?.node) void this.check()
    })
  }

  get catalog(): Catalog {
    return this.#known.catalog
  }

  /** Whether no migration can have changed the known objects, except within the last second. */
  isCertain(): boolean {
    const now = this.#options.clock.now()
    const { isOutdated, checked, changesSeen } = this.#known
    if (now - checked.at < this.#everyMs && changesSeen === this.#changes) return !isOutdated

    if (this.#isDue(now - GRACE_MS / 2)) void this.check()
    return !isOutdated && changesSeen === this.#changes && now - checked.at < this.#countsForMs
  }

  /** Whether the last word on the catalog was the primary's. */
  get isPrimarys(): boolean {
    return this.#known.isPrimarys
  }

  /** Whether all knowledge, including that of a lookup in progress, shows the primary's catalog from after `time`. */
  isNewerThan(time: number): boolean {
    const { checked, isAllChecked, isOutdated, isPrimarys } = this.#known
    const isLookupOlder = this.#learning !== undefined && this.#learningSince <= time
    return checked.at > time && isAllChecked && isPrimarys && !isOutdated && !isLookupOlder
  }

  /** Has these names looked up soon. */
  want(names: NameList): void {
    if (this.#wanted.size < MAX_NAMES) this.#wanted.add(names)
    this.#schedule()
  }

  /** To be called after DDL. */
  changed(): void {
    this.#changes++
    this.#replicas.cancel()
  }

  /** To be called when a read lacks certainty. After DDL, the check then begins at once. */
  needed(): void {
    if (this.#known.changesSeen !== this.#changes) void this.check()
  }

  /** For how long the check has been under way, or with `orLookUp` the longer of both. 0: none is. */
  busyMs(orLookUp: boolean): number {
    const now = this.#options.clock.now()
    return now - Math.min(this.#checking ? this.#queriedAt : now, orLookUp && this.#learning ? this.#learningSince : now)
  }

  /** Asks for the fingerprint, unless it is being asked for. Never rejects. */
  check(): Promise<void> {
    this.#checking ??= inBackground(() => this.#check()).finally(() => {
      this.#checking = undefined
    })
    return this.#checking
  }

  /** Does now what is due: a look-up, or else a check. Never rejects. */
  async hurry(): Promise<void> {
    await this.#options.wake?.()
    const isDue = this.#wanted.size > 0 || this.#known.isOutdated || this.#learning !== undefined
    await (isDue && this.#options.clock.now() >= this.#retryAt ? this.#learn() : this.check())
  }

  stop(): void {
    this.#isStopped = true
    this.#replicas.cancel()
    this.#learning?.stop.abort()
    this.#timer?.cancel()
  }

  get #everyMs(): number {
    return Math.max(CHECK_EVERY_MS, this.#known.objects * MS_PER_OBJECT)
  }

  get #countsForMs(): number {
    return this.#everyMs + Math.max(GRACE_MS, this.#everyMs / 2)
  }

  /** The primary comes first, since it has the newest catalog. That of a replica is better than none. */
  #sources(): CatalogSource[] {
    const usable = this.#isStopped ? [] : this.#options.nodes().filter(({ node }) => node.usable)
    const { primary } = this.#options.cluster
    return usable.sort((a, b) => Number(b.node === primary) - Number(a.node === primary))
  }

  #isDue(now: number): boolean {
    return now - this.#queriedAt >= this.#everyMs
  }

  async #check(): Promise<void> {
    const known = this.#known
    const { catalog } = known
    const [source] = this.#sources()
    const check = { at: this.#options.clock.now(), changes: this.#changes, size: catalog.names.size }
    this.#queriedAt = check.at
    if (source === undefined || catalog.names.size === 0) return

    if (!known.isOutdated) {
      const confirm = this.#confirmation(known, source)
      const matches = await this.#checks.run(known, source, known.changesSeen !== check.changes, this.#countsForMs, confirm)
      if (matches === undefined) return
      known.isOutdated = !matches
      known.checked = check
      known.isPrimarys = source.node.role === 'primary'
    }

    if (known.isOutdated) this.#schedule()
  }

  /**
   * Reads wait for a check while the knowledge is not certain, and must not wait for a replica. So a replica is asked only
   * while the last check still counts, and early enough for the primary to answer in its place.
   */
  #confirmation(known: Knowledge, primary: CatalogSource): Confirm {
    const deadline = known.checked.at + this.#countsForMs - PRIMARY_ANSWER_MS
    return async expected => known.changesSeen === this.#changes && this.#replicas.confirms(primary, expected, deadline)
  }

  #schedule(): void {
    if (this.#isStopped || this.#timer !== undefined || this.#learning !== undefined) return
    const { clock } = this.#options
    const allowedAt = Math.max(this.#retryAt, this.#withinShareAt - SPARE_READING_MS / READING_SHARE)
    const pauseMs = Math.max(GATHER_MS, allowedAt - clock.now())
    this.#timer = clock.setTimer(() => void this.#learn(), pauseMs)
    if (pauseMs < LOGGED_PAUSE_MS) return
    this.#options.log.once(
      'slow-catalog',
      `statements with new names run on the primary for ${Math.round(pauseMs / 1_000)} s, because the catalog is slow to read. Tidemark reads it for at most a tenth of the time`,
    )
  }

  #learn(): Promise<void> {
    this.#timer?.cancel()
    this.#timer = undefined
    // After a failure another server is tried: this one may be full.
    const sources = this.#sources()
    const from = sources[this.#refusals % sources.length]
    if (this.#learning !== undefined || from === undefined) return this.#learning?.done ?? Promise.resolve()

    const { clock } = this.#options
    const begunAt = clock.now()
    this.#learningSince = begunAt
    const stop = new AbortController()
    const tookMs = stopwatch(clock)
    const done = inBackground(() => this.#read(from, stop.signal))
      .then(
        () => {
          this.#failures = this.#refusals = 0
        },
        cause => stop.signal.aborted || this.#failed(cause),
      )
      .then(() => {
        this.#learning = undefined
        // A look-up that a statement waits for skips its pause. Such pauses must not add up.
        const since = Math.min(Math.max(this.#withinShareAt, begunAt), begunAt + SPARE_READING_MS / READING_SHARE)
        this.#withinShareAt = since + tookMs() / READING_SHARE
        this.#wanted = this.#wanted.without(this.catalog.names)
        if (this.#wanted.size > 0) this.#schedule()
      })
    this.#learning = { done, stop, from }
    return done
  }

  /** Looks up the wanted names. After a migration, also the known ones, for a new catalog. */
  async #read(from: CatalogSource, signal: AbortSignal): Promise<void> {
    const old = this.#known
    const names = this.#wanted
    this.#wanted = new NameList()
    const isFull = old.catalog.names.size > MAX_NAMES
    if (old.isOutdated && !isFull) names.add(old.catalog.names)
    const known = old.isOutdated || isFull ? new Knowledge() : old
    const isPrimary = from.node.role === 'primary'
    if (known.catalog.names.size === 0) {
      known.checked = { at: this.#options.clock.now(), changes: this.#changes, size: 0 }
      known.isPrimarys = isPrimary
    }

    // What a replica says counts only after a check.
    if (known.isAllChecked || !isPrimary) known.changesBeforeUnchecked = isPrimary ? this.#changes : -1
    const hadObstacle = old.catalog.obstacle !== undefined
    const options = { signal, keepAlive: false }
    const { clock, tableScopes } = this.#options
    const work = (query: RunCatalogQuery) => addBesideLocks(names, part => known.add(part, query, tableScopes), query, clock)
    const refusal = await from.queryMany(work, LOOK_UP_TIMEOUT_MS, options)
    this.#known = known
    // Statements may have run the new code in the second before it was noticed.
    if (known !== old && (known.catalog.hasMoreCodeThan(old.catalog) || leavesMoreThan(known.catalog, old.catalog)))
      for (const node of this.#options.nodes()) node.resetConnections()
    const { obstacle } = known.catalog
    if (obstacle !== undefined && !hadObstacle)
      this.#options.log.warn(
        `every read runs on the primary, because the function ${obstacle}. Declare it STABLE if it qualifies`,
      )

    if (refusal !== undefined) throw refusal
  }

  #failed(cause: unknown): void {
    const isLocked = codeOf(cause) === LOCK_NOT_AVAILABLE
    if (!isLocked) this.#refusals++
    this.#retryAt =
      this.#options.clock.now() + RETRY_PAUSES_MS[Math.min(this.#failures++, isLocked ? 1 : RETRY_PAUSES_MS.length - 1)]!
    if (this.#failures !== 2) return
    const why = isLocked ? 'a migration holds a lock on a view or a table' : (cause as Error).message
    this.#options.log.warn(`statements with new names run on the primary, because the catalog cannot be read: ${why}`, cause)
  }
}
