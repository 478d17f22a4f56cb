/**
 * What a client has left on its primary connection, as far as that matters for replicas and failovers.
 *
 * **The danger.** A function or a trigger calls `set_config('app.tenant', …)`, and a policy reads that setting. No view
 * lists settings with a dot, so the replica would keep the old tenant and show its rows.
 *
 * **The rule.** After a statement that may have run such code, the client has *hidden* state. Everything that can be
 * listed is fetched again. What cannot be listed shows only through `current_setting()`, in a read's text or in code that
 * the read reaches. Those reads stay on the primary until RESET ALL or DISCARD ALL. All others go on to replicas, so a
 * trigger that sets `updated_at` does not cost them.
 */
import type { Classified } from '../../engines/postgres/statement/classified.js'
import type { DatabaseCatalog } from '../backend/catalogs.js'
import type { ServerConnection } from '../backend/server-connection.js'
import type { Shape } from '../sql/shape.js'
import { askSettings, type Settings } from './settings.js'

/** With more names of settings, or more statements that wait for the catalog, the state counts as hidden. */
const MAX_NAMES = 200

/**
 * A read that can show no table has nothing to wait for, and as a rule costs the primary no more than the question for its
 * position. Most are pings, which are meant to check the connection that takes the writes.
 */
export const readsNoTable = ({ statement, reachesCode }: Classified): boolean => statement.relations.length === 0 && !reachesCode

export class SessionState {
  readonly catalog: DatabaseCatalog
  /** As they were when last asked for. */
  settings!: Settings
  #mustAsk = true
  /** Whether `settings` may be out of date. `#mustAsk` is also set while the catalog has yet to tell. */
  #isChanged = false
  #hides = false
  #holds = false
  readonly #names = new Set<string>()
  /** Statements that have run before the catalog knew their names. */
  readonly #suspects = new Set<string>()
  #surprises: number
  #hasWritten = false
  #changesCatalog = false
  /** What the statement that was sent last takes back, if it succeeds. */
  resets: Shape['resets']

  constructor(catalog: DatabaseCatalog) {
    this.catalog = catalog
    this.#surprises = catalog.surprises
  }

  classify(text: string | undefined): Classified {
    return this.catalog.classifier.classify(text, this.#mustAsk ? null : this.settings.path)
  }

  /** Call it for each statement that is sent to the primary. Returns whether it is a read. */
  note(shape: Shape): boolean {
    this.#review()
    this.resets = undefined
    this.#holds ||= shape.holds
    if (shape.hides) this.hide()
    if (shape.sets) this.#mustAsk = this.#isChanged = true
    for (const name of shape.names) {
      if (this.#names.has(name)) continue
      this.#mustAsk = true
      if (this.#names.size < MAX_NAMES) this.#names.add(name)
      else this.hide()
    }
    let isRead = shape.suspects.length > 0 && !shape.sets
    for (const text of shape.suspects) {
      const classified = this.classify(text)
      isRead &&= classified.statement.kind === 'read' && !readsNoTable(classified)
      this.#changesCatalog ||= classified.statement.changesCatalog
      if (!this.#judge(classified)) {
        this.#mustAsk = true
        if (this.#suspects.size < MAX_NAMES) this.#suspects.add(text)
        else this.hide()
      }
    }
    this.#hasWritten ||= shape.suspects.length > 0
    return isRead
  }

  /** The client may have any state now. */
  hide(): void {
    this.#mustAsk = this.#isChanged = this.#hides = this.#holds = true
  }

  /** Call it when the primary has answered everything, and no transaction is open there. */
  onIdle(): void {
    if (this.#changesCatalog) this.catalog.classifier.invalidate()
    this.#changesCatalog = false
    if (this.resets === undefined) return
    this.#holds = this.resets === 'settings' && (this.#holds || this.#suspects.size > 0)
    this.#hides = this.#hasWritten = false
    this.#suspects.clear()
    this.resets = undefined
  }

  /** Whether {@link ask} must come before a read on a replica. */
  get mustAsk(): boolean {
    this.#review()
    return this.#mustAsk
  }

  async ask(primary: ServerConnection): Promise<void> {
    const surprises = this.#surprises
    this.settings = await askSettings(primary, this.#names)
    this.#mustAsk = this.#isChanged = surprises !== this.#surprises
  }

  /** Why this state keeps a read from replicas. `undefined`: it does not. */
  obstacleFor(shape: Shape, { reachesCode }: Classified): string | undefined {
    if (this.settings.hasTemporary) return 'the connection has a temporary table'
    const mayShow = shape.showsHidden || reachesCode === true
    return mayShow && (this.#hides || this.#suspects.size > 0)
      ? 'it may see a setting that code on the primary has made'
      : undefined
  }

  /** Whether another primary can be given all of this state, as far as is known now. */
  get isPortable(): boolean {
    this.#review()
    return !this.#isChanged && !this.#holds && !this.settings.hasTemporary
  }

  /** As {@link isPortable}, after the catalog has told what it can. */
  async isCertainlyPortable(): Promise<boolean> {
    for (const text of this.#suspects) await this.catalog.classifier.ready(text, () => true)
    return this.isPortable && this.#suspects.size === 0
  }

  #review(): void {
    if (this.#surprises !== this.catalog.surprises && this.#hasWritten) this.hide()
    this.#surprises = this.catalog.surprises
    if (this.#suspects.size === 0) return
    for (const text of this.#suspects) if (this.#judge(this.classify(text))) this.#suspects.delete(text)
  }

  /** Returns whether the catalog could tell. */
  #judge({ isPending, state, onlyReads, statement }: Classified): boolean {
    if (isPending && statement.hasNames) return false
    if (state === 'any' && onlyReads !== true) this.hide()
    return true
  }
}
