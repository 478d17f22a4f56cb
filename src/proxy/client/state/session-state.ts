/**
 * What a client has in its session on the primary, as far as that matters for replicas and failovers.
 *
 * **The danger.** A policy reads `app.tenant`. A SET, a function, a login trigger, ALTER ROLE or a reload may have given
 * the primary's session another value than the replica's. The replica would show another tenant's rows.
 *
 * **The rule.** Values are asked of the primary's session, never inferred. The client's statements only tell *when* to
 * ask again: after a SET, after any code of the application that may write, and after a reload. No view lists custom
 * settings, so their names come from the reads: the analysis finds them in policies, views and functions.
 *
 * In a transaction the same internal query gives the local values. So the expression of a `set_config` runs once, on the
 * primary, and the transaction's reads can still use replicas.
 */

import type { Classified } from '../../../engines/postgres/statement/classified.ts'
import type { SettingChange } from '../../../engines/postgres/statement/index.ts'
import { onlyReads, touchesNoData } from '../../../engines/sql/statement/data-access.ts'
import type { DatabaseCatalog } from '../../backend/catalogs.ts'
import type { Context } from '../../backend/context.ts'
import type { ServerConnection } from '../../backend/wire/server-connection.ts'
import { COMMIT_WAIT, declaration, GUARANTEE } from '../../sql/own-settings.ts'
import type { Shape } from '../../sql/shape.ts'
import { Refusal, STATUS } from '../../wire/index.ts'
import { EarlierAnswers } from './earlier-answers.ts'
import { queryPrepared } from './prepared-query.ts'
import {
  assignments,
  IDENTITY,
  ISOLATION,
  isPlainName,
  LOGIN_DEFAULTS,
  OTHER_DIALECT,
  querySettings,
  REPORTED_DIALECT,
  type Settings,
} from './settings.ts'

/** The limit for names of settings, and for statements that wait for the catalog. */
const MAX_NAMES = 200
/** How long a client whose settings could not be read stays on the primary. */
const RETRY_MS = 5_000
const NO_TIMEOUTS = Object.freeze({ sessionMs: 0, transactionMs: 0 })

export class SessionState {
  readonly catalog: DatabaseCatalog
  readonly earlier = new EarlierAnswers()
  /** Grows whenever the same text may get other literals than before. */
  dialect = 0
  /** What the statement that was sent last takes back, if it succeeds. */
  resets: Shape['resets']
  readonly #context: Context
  /** As last asked for outside a transaction. */
  #session: Settings | undefined
  #isSessionStale = true
  /** The values in the open transaction. `undefined`: those of the session. */
  #local: Settings | 'stale' | undefined
  /** Whether the client may have changed the session's values since they were asked for. */
  #isChanged = false
  /** Whether the session may have state that cannot be asked for: settings of unknown names, or anything. */
  #unlisted: 'nothing' | 'settings' | 'anything' = 'nothing'
  readonly #setNames = new Set([ISOLATION, ...IDENTITY])
  /** The names whose last statement was a SET. A reload does not change them, even if the value was the default. */
  readonly #overrides = new Set<string>()
  readonly #readNames = new Set([GUARANTEE, COMMIT_WAIT])
  /** Statements that have run before the catalog knew their names. */
  readonly #suspects = new Set<string>()
  #loginDefaults: string | null | undefined
  #retryAt = 0
  #reloads = 0
  #codeChanges: number
  /** Whether a pooler stands before the primary. No session there is the client's own, so none is asked or restored. */
  #isPooled = false
  /** False once the prepared query for the settings has failed: code that has dropped it would probably do so again. */
  #preparesQuery = true
  #hasWritten = false
  #changesCatalog = false
  #mayHaveTemporary = false

  constructor(context: Context, catalog: DatabaseCatalog) {
    this.#context = context
    this.catalog = catalog
    this.#codeChanges = catalog.codeChanges
  }

  /** The present values. `undefined`: {@link loadSettings} must come before a read on a replica. */
  get settings(): Settings | undefined {
    this.#review()
    if (this.#local !== undefined) return this.#local === 'stale' ? undefined : this.#local
    return this.#isSessionStale ? undefined : this.#session
  }

  /** The value as it was last known. */
  lastValue(name: string): string {
    return this.#last?.values.get(name)?.toLowerCase() ?? ''
  }

  /** Whether the client has ever set this setting, or has it from its login. */
  uses(name: string): boolean {
    return this.#setNames.has(name) || this.lastValue(name) !== ''
  }

  /** As they were last known. */
  get idleTimeouts(): Settings['idleTimeouts'] {
    return this.#last?.idleTimeouts ?? NO_TIMEOUTS
  }

  get hasUnlisted(): boolean {
    this.#review()
    return this.#unlisted !== 'nothing' || this.#suspects.size > 0
  }

  /** Whether the session had a temporary object when it was last asked, or may have created one since. */
  get mayHaveTemporary(): boolean {
    return this.#mayHaveTemporary
  }

  /** Call it for a write that may create a temporary object. The next {@link loadSettings} outside a transaction tells. */
  suspectTemporary(): void {
    this.#mayHaveTemporary = true
    this.#expire()
  }

  /** By the search path as it was last known. Only `standby` depends on that: what a statement leaves holds for any path. */
  classify(text: string | undefined): Classified {
    return this.catalog.classifier.classify(text, this.#last?.path ?? null)
  }

  /** Makes {@link settings} include these names. Returns false if they cannot be asked for. */
  need(names: readonly string[]): boolean {
    for (const name of names) {
      if (this.#readNames.has(name)) continue
      if (!isPlainName(name) || this.#isFull(this.#readNames)) return false
      this.#readNames.add(name)
      this.#expire()
    }
    return true
  }

  /** Call it for each text that is sent to the primary, and then {@link noteStatement} for each of its statements. */
  noteText({ text, controls, discards, pins }: Shape): void {
    this.#review()
    this.resets = undefined
    if (text === undefined) this.leave('anything')
    if (discards) this.#change()
    if (controls || pins) this.#local = 'stale'
  }

  noteStatement(text: string, classified: Classified): void {
    const { statement, reachesCode, leaves } = classified
    this.#changesCatalog ||= statement.changesCatalog
    // The arguments of `set_config` may have other values the next time.
    if (statement.kind !== 'session' && statement.sets.length > 0) this.earlier.loseTrack()
    for (const change of statement.sets) this.#noteSet(change)
    if (onlyReads(classified) || statement.onlySetsLocally || (touchesNoData(statement) && leaves === 'nothing')) return
    this.#hasWritten ||= statement.kind !== 'session'
    // Any program may replace the code, so its analysis only decides whether the session can be rebuilt.
    if (reachesCode !== false && statement.kind !== 'session') this.#expire()
    if (this.#noteEffects(classified)) return
    if (this.#suspects.size < MAX_NAMES) this.#suspects.add(text)
    else this.leave('anything')
  }

  #isFull(names: ReadonlySet<string>): boolean {
    if (names.size < MAX_NAMES) return false
    this.#context.database.log.once(
      'many-settings',
      `the primary serves more reads of a client that has named ${MAX_NAMES} settings`,
    )
    return true
  }

  /** The session may have such state now. */
  leave(state: 'settings' | 'anything'): void {
    if (this.#unlisted !== 'anything') this.#unlisted = state
    this.earlier.loseTrack()
    this.#change()
  }

  /** The server has reported a new value. */
  noteParameter(name: string): void {
    if (!REPORTED_DIALECT.includes(name.toLowerCase())) return
    this.dialect++
    this.#local = 'stale'
    if (!this.#isChanged) this.#expire()
  }

  /** Call it before the values are used. `reloads`: see `ServerSettings`. */
  noteReloads(reloads: number): void {
    if (reloads !== this.#reloads) {
      this.#expire()
      this.earlier.clear()
    }
    this.#reloads = reloads
  }

  /** Call it when the primary has answered everything, and no transaction is open there. */
  onIdle(): void {
    this.#local = undefined
    const reported = this.earlier.end()
    if (reported !== undefined) this.#enter(reported, false)
    if (this.#changesCatalog) this.catalog.classifier.invalidate()
    this.#changesCatalog = false
    if (this.resets === undefined) return
    const keeps = this.resets === 'settings' && (this.#unlisted === 'anything' || this.#suspects.size > 0)
    this.#unlisted = keeps ? 'anything' : 'nothing'
    this.#hasWritten = false
    this.#overrides.clear()
    this.#suspects.clear()
    this.resets = undefined
  }

  /**
   * Asks the primary's session for the values. If that fails, {@link settings} stays `undefined`. Rejects only if the
   * failure has aborted the client's transaction, or if the connection is lost.
   */
  async loadSettings(primary: ServerConnection, isLogin = false): Promise<void> {
    const { database, serverSettings } = this.#context
    this.#isPooled = primary.isPooled
    if (primary.isPooled || database.clock.now() < this.#retryAt) return
    const isLocal = primary.status !== STATUS.idle
    const query = (text: string) => primary.query(isLocal ? `savepoint tidemark;${text};release tidemark` : text)
    const select = this.#preparesQuery && !isLogin ? (text: string) => queryPrepared(primary, text) : undefined

    try {
      const general = [...new Set([...(await serverSettings.names(primary.node)), ...this.#setNames])]
      const more = isLogin ? `${LOGIN_DEFAULTS}, ${declaration(this.#context)}` : undefined
      const [settings, loginDefaults] = await querySettings(query, general, [...this.#readNames], { more, select })
      if (isLogin) this.#loginDefaults = loginDefaults
      if (!isLocal) this.earlier.add(settings)
      this.#enter(settings, isLocal)
    } catch (error) {
      if (primary.isClosed) throw error
      if (primary.status === STATUS.failed) {
        await primary.query('rollback to tidemark;release tidemark').catch(() => Promise.reject(error))
      }
      // A cancel request or a time-out says nothing about the next try.
      if (error instanceof Refusal && error.code === '57014') return
      if (select !== undefined) {
        this.#preparesQuery = false
        return this.loadSettings(primary)
      }

      this.#retryAt = database.clock.now() + RETRY_MS
      const { message } = error as Error
      database.log.once(
        { kind: 'unread-settings', subject: message },
        `the primary serves a client whose settings cannot be read (${message})`,
      )
    }
  }

  /** Whether another primary can be given all of this state, as far as is known now. */
  get isPortable(): boolean {
    this.#review()
    return !this.#isChanged && this.#unlisted === 'nothing' && (this.#isPooled || this.#session?.hasTemporary === false)
  }

  /**
   * Gives a new session of the same login the settings of the lost one. Resolves to whether it has them.
   *
   * The login itself gives most of them again, so nothing is reset. But after ALTER ROLE, or by a login trigger, it
   * may give other values, under names that the proxy has never asked for. Then the client must connect again.
   */
  async restore(primary: ServerConnection): Promise<boolean> {
    for (const text of this.#suspects) await this.catalog.classifier.ready(text, () => true)
    if (!this.isPortable || this.#suspects.size > 0) return false
    if (this.#isPooled) return this.loadSettings(primary, true).then(() => true)

    const [lost, defaults] = [this.#session!.values, this.#loginDefaults]
    this.#session = undefined
    this.earlier.clear()
    await this.loadSettings(primary, true)
    const fresh = (this.#session as Settings | undefined)?.values
    if (fresh === undefined || defaults == null || defaults !== this.#loginDefaults) return false

    const own = [...new Set([...this.#setNames, ...this.#readNames])]
    const differs = (name: string) => lost.has(name) && lost.get(name) !== fresh.get(name)
    const names = own.filter(name => differs(name) || (this.#overrides.has(name) && lost.get(name) != null))
    if (names.some(name => lost.get(name) === null)) return false

    if (names.length > 0) await primary.query(assignments(names, lost, fresh))
    this.#session = { ...this.#session!, values: lost }
    await this.loadSettings(primary)
    return this.settings !== undefined
  }

  get #last(): Settings | undefined {
    return typeof this.#local === 'object' ? this.#local : this.#session
  }

  #enter(settings: Settings, isLocal: boolean): void {
    const before = this.#session?.values
    if (before !== undefined && OTHER_DIALECT.some(name => before.get(name) !== settings.values.get(name))) this.dialect++
    this.#local = isLocal ? settings : undefined
    // A rollback may bring back what the transaction has dropped.
    this.#mayHaveTemporary = settings.hasTemporary || (isLocal && this.#mayHaveTemporary)
    if (isLocal) return
    this.#session = settings
    this.#isSessionStale = this.#isChanged = false
  }

  #noteSet({ name, isLocal, isAll, isReset }: SettingChange): void {
    if (isLocal) this.#local = 'stale'
    else this.#change()
    // No message tells when such a value ends again, as by a rollback. NaN equals no other dialect.
    if (name !== undefined && OTHER_DIALECT.includes(name)) this.dialect = Number.NaN
    if (isAll || (name === undefined ? isLocal : /^transaction_(isolation|read_only|deferrable)$/.test(name))) return
    if (name === undefined || name === 'seed' || !isPlainName(name) || this.#isFull(this.#setNames)) this.leave('settings')
    else {
      if (!this.#setNames.has(name)) this.#expire()
      this.#setNames.add(name)
      if (!isLocal) isReset ? this.#overrides.delete(name) : this.#overrides.add(name)
    }
  }

  #expire(): void {
    this.earlier.loseTrack()
    this.#isSessionStale = true
    this.#local = 'stale'
  }

  #change(): void {
    this.earlier.noteSet()
    this.#isChanged = this.#isSessionStale = true
    this.#local = 'stale'
  }

  #review(): void {
    if (this.#codeChanges !== this.catalog.codeChanges && this.#hasWritten) this.leave('anything')
    this.#codeChanges = this.catalog.codeChanges
    if (this.#suspects.size === 0) return
    for (const text of this.#suspects) if (this.#noteEffects(this.classify(text))) this.#suspects.delete(text)
  }

  /** Returns whether the catalog could tell. */
  #noteEffects({ isPending, leaves, statement }: Classified): boolean {
    // The names of its own SET are known.
    if (statement.kind === 'session' && statement.sets.length > 0) return true
    if (isPending && statement.hasNames) return false
    if (leaves !== 'nothing') this.leave(leaves)
    return true
  }
}
