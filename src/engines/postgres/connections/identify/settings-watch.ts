/**
 * Keeps a sample of the settings that one server's connections have, so that replicas can be compared with the primary.
 *
 * **The danger.** A read's rows depend on settings: `TimeZone`, a tenant that a policy reads, the threshold of `pg_trgm`.
 * Each server has its own configuration files, and each pool its own options and `connect` listeners.
 *
 * **The rule.** The primary serves while they differ. Giving the replica's connections the primary's values would not
 * work through a pooler, and would have to be repeated after each reset.
 *
 * - A replica with another value of a built-in setting serves nothing (`connection-view.ts`).
 * - A read that names a setting runs on the primary while that one differs (`named-settings.ts`).
 *
 * **One sample stands for all connections of a pool**, so a read costs nothing. They are set up alike, and reset after
 * use. Two things change them, and a *stamp* that some of the monitor's polls bring along shows both:
 *
 * - A reload reaches open connections. Then the sample is taken again.
 * - ALTER ROLE … SET and ALTER DATABASE … SET reach only new connections. Then the old ones are replaced, on the primary
 *   too. Otherwise a client could read as one tenant on a new connection, and write as another on an old one.
 */
import type { Cluster } from '../../../../core/cluster/cluster.ts'
import { inBackground } from '../../../../core/context/in-background.ts'
import type { Node } from '../../../../core/node/node.ts'
import type { ConnectionKind } from '../../../../core/node/node-view.ts'
import type { Clock } from '../../../../core/time/clock.ts'
import { byDeadline } from '../../driver/own/dialer.ts'
import type { InternalQueries, InternalQuery } from '../../server/internal-queries.ts'
import { ConnectionView } from '../../server/settings/connection-view.ts'
import {
  queryStamp,
  type RunRowQuery,
  type SettingsSample,
  type StampRow,
  sampleSettings,
} from '../../server/settings/settings-sample.ts'

const CHECK_EVERY_MS = 400
/** A read waits at most this long for a sample. Its own client may hold the pool's last connection. */
const WAIT_MS = 1_000

export interface SettingsWatchContext {
  readonly node: Node
  readonly cluster: Cluster
  readonly clock: Clock
  /** The user of the application's connections. */
  user(): string
  readonly queryMonitor: RunRowQuery
  /** Runs `work` on a connection of the application's pool, or of the read pool's own. */
  onPool(work: (query: RunRowQuery) => Promise<void>, kind?: 'reader'): Promise<void>
  /** Has the monitor's connection and those of the pool replaced, each before its next use. */
  replaceConnections(): void
}

export class SettingsWatch {
  readonly samples: Partial<Record<ConnectionKind, SettingsSample>> = {}
  /** The settings to ask for by name. `undefined`: settings are not compared. The proxy copies each client's instead. */
  names: ReadonlySet<string> | undefined
  readonly #context: SettingsWatchContext
  #stamp: { readonly loadedAt: number; readonly logins: string | null } | undefined
  /** How often the settings may have changed, and how often they had when each sample was taken. */
  #changes = 0
  readonly #sampledAt = { monitor: -1, application: -1, reader: -1 }
  #checkedAt = Number.NEGATIVE_INFINITY
  #isChecking = false
  #user: string | undefined
  /** The server has refused the last query for the stamp, or got none yet. A poll must not fail for its sake. */
  #mayRefuseStamp = true
  /** The poll in flight brings the stamp, if that was due. */
  #isLeftToPoll = false
  readonly #stampedPolls = new WeakMap<InternalQueries, InternalQuery>()
  #failedAt = Number.NEGATIVE_INFINITY
  #refreshing: Promise<void> | undefined

  constructor(context: SettingsWatchContext) {
    this.#context = context
  }

  get isOn(): boolean {
    return this.names !== undefined && this.#context.cluster.nodes.length > 1
  }

  /** Call it for each new connection, before its view is noted. Rejects if the connection fails. */
  async connected(kind: ConnectionKind, query: RunRowQuery): Promise<void> {
    if (!this.isOn) return
    if (kind === 'monitor') {
      this.#isLeftToPoll = false
      await this.#queryStamp(query, true)
    }
    if (this.#isOutdated(kind)) await this.#sample(kind, query)
  }

  /** The monitor's next poll. It also asks for the stamp if that is due: pass such a row to {@link stamped}. */
  nextPoll(queries: InternalQueries): InternalQuery {
    const pollWithStamp = this.#mayRefuseStamp ? undefined : queries.pollWithStamp
    this.#isLeftToPoll = pollWithStamp !== undefined
    if (pollWithStamp === undefined || !this.#isDue()) return queries.poll
    return this.#stampedPolls.getOrInsertComputed(queries, () => pollWithStamp(this.#userName))
  }

  stamped(row: StampRow): void {
    const isReplaced = this.#enterStamp(row, false)
    this.#check(() => this.#renewSamples(isReplaced))
  }

  /** Call it after each answer to the monitor. Queries the stamp if the polls could not bring it. */
  polled(): void {
    if (this.#isLeftToPoll) this.#isLeftToPoll = false
    else if (this.#isDue()) this.#check(async () => this.#renewSamples(await this.#queryStamp(this.#context.queryMonitor, false)))
  }

  /** Has the samples taken again soon. */
  doubt(): void {
    this.#changes++
  }

  /** Samples a connection of the pool, unless that is under way or has just failed. Never rejects. */
  async refresh(): Promise<void> {
    const { clock, onPool } = this.#context
    if (this.#refreshing !== undefined || clock.now() - this.#failedAt < WAIT_MS) return this.#refreshing
    const done = inBackground(() => onPool(query => this.#sample('application', query)))
      .catch(() => {
        this.#failedAt = clock.now()
      })
      .finally(() => {
        this.#refreshing = undefined
      })
    this.#refreshing = byDeadline(done, clock.now() + WAIT_MS, clock).catch(() => {})
    return this.#refreshing
  }

  get #userName(): string {
    this.#user ??= this.#context.user()
    return this.#user
  }

  #isDue(): boolean {
    return this.isOn && !this.#isChecking && this.#context.clock.now() - this.#checkedAt >= CHECK_EVERY_MS
  }

  /** Runs `work` in the background, unless an earlier check is still at it. */
  #check(work: () => Promise<void>): void {
    if (this.#isChecking) return
    this.#checkedAt = this.#context.clock.now()
    this.#isChecking = true
    inBackground(work)
      .catch(() => {})
      .finally(() => {
        this.#isChecking = false
      })
  }

  async #renewSamples(isReplaced: boolean): Promise<void> {
    const { queryMonitor, node } = this.#context
    // A pool that the application has not used is not opened for this.
    if (node.views.application !== undefined && this.#isOutdated('application')) void this.refresh()
    if (node.views.reader !== undefined && node.role === 'primary' && this.#isOutdated('reader')) this.#refreshReader()
    if (!isReplaced && this.#isOutdated('monitor')) await this.#sample('monitor', queryMonitor)
  }

  /** It counts as done at once, so that the next check does not begin a second one. */
  #refreshReader(): void {
    this.#sampledAt.reader = this.#changes
    this.#context
      .onPool(query => this.#sample('reader', query), 'reader')
      .catch(() => {
        this.#sampledAt.reader = -1
      })
  }

  #isOutdated(kind: ConnectionKind): boolean {
    return this.#sampledAt[kind] !== this.#changes
  }

  async #queryStamp(query: RunRowQuery, isNew: boolean): Promise<boolean> {
    return this.#enterStamp(await queryStamp(query, this.#userName), isNew)
  }

  /** Returns whether the connections are being replaced. `isNew`: this one may lead to another server than the last. */
  #enterStamp(row: StampRow | undefined, isNew: boolean): boolean {
    this.#mayRefuseStamp = row === undefined
    const [before, loadedAt, logins] = [this.#stamp, Number(row?.loaded_at ?? 0), row?.logins ?? null]
    // Behind a pooler each session has its own time, since each process loads the files itself.
    const isReloaded = before !== undefined && (isNew ? loadedAt !== before.loadedAt : loadedAt > before.loadedAt)
    this.#stamp = { loadedAt: before === undefined || isReloaded ? loadedAt : before.loadedAt, logins }
    const hasOtherLogins = before !== undefined && logins !== before.logins
    if (hasOtherLogins) this.#context.replaceConnections()
    if (hasOtherLogins || isReloaded) this.#changes++
    return hasOtherLogins
  }

  async #sample(kind: ConnectionKind, query: RunRowQuery): Promise<void> {
    const { cluster, node } = this.#context
    const changes = this.#changes
    const sample = await sampleSettings(query, kind === 'application' ? [...(this.names ?? [])] : [])
    this.samples[kind] = sample
    this.#sampledAt[kind] = changes
    const view = node.views[kind]
    if (view instanceof ConnectionView) cluster.noteView(node, kind, view.withSettings(sample))
  }
}
