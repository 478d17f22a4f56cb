/** What all clients share about the servers' settings: their names, and whether a server has reloaded its files. */
import type { Node } from '../../core/node/node.ts'
import { SETTABLE_NAMES, shapesAnswers } from '../../engines/postgres/statement/catalog/settings.ts'
import type { ProxyDatabase } from './connector.ts'

/** While reads arrive, a server is asked this often. */
const CHECK_EVERY_MS = 400
/** A read waits for a new answer if the last internal query was sent longer ago. */
const TRUST_MS = 900
const LOADED_AT = 'select extract(epoch from pg_catalog.pg_conf_load_time())::pg_catalog.text as at'

interface Reloads {
  count: number
  loadedAt: string | undefined
  /** Whether the last answer has shown a reload. */
  isRecent: boolean
  checkedAt: number
  checking: Promise<void> | undefined
}

export class ServerSettings {
  readonly #database: ProxyDatabase
  readonly #reloads = new WeakMap<Node, Reloads>()
  #names: { readonly incarnation: string | undefined; readonly list: Promise<readonly string[]> } | undefined

  constructor(database: ProxyDatabase) {
    this.#database = database
  }

  /** The settings that `pg_settings` lists, and that can change an answer. Asked once in each incarnation of the primary. */
  names(primary: Node): Promise<readonly string[]> {
    const { incarnation } = primary
    if (this.#names === undefined || this.#names.incarnation !== incarnation) {
      const list = this.#query<{ name: string }>(primary, SETTABLE_NAMES).then(rows =>
        rows.map(row => row.name).filter(shapesAnswers),
      )
      this.#names = { incarnation, list }
      list.catch(() => {
        this.#names = undefined
      })
    }
    return this.#names.list
  }

  /** Grows when the server may have reloaded its files. Call {@link refresh} first. */
  reloadsOf(node: Node): number {
    return this.#reloads.get(node)?.count ?? 0
  }

  /** Returns a promise if {@link reloadsOf} could be more than a second old. Never rejects. */
  refresh(node: Node): Promise<void> | undefined {
    let known = this.#reloads.get(node)
    if (known === undefined) {
      known = { count: 0, loadedAt: undefined, isRecent: false, checkedAt: Number.NEGATIVE_INFINITY, checking: undefined }
      this.#reloads.set(node, known)
    }
    const ageMs = this.#database.clock.now() - known.checkedAt
    if (ageMs > CHECK_EVERY_MS) known.checking ??= this.#check(node, known)
    return ageMs > TRUST_MS ? known.checking : undefined
  }

  /**
   * The postmaster signals its processes one after another, so the monitor's may reload before a client's. So a reload
   * counts once more at the next internal query. One that fails counts, too.
   */
  async #check(node: Node, known: Reloads): Promise<void> {
    const checkedAt = this.#database.clock.now()
    const loadedAt = await this.#query<{ at: string }>(node, LOADED_AT).then(
      rows => rows.map(row => row.at).join(),
      () => undefined,
    )
    const isNew = loadedAt === undefined || loadedAt !== known.loadedAt
    if (isNew || known.isRecent) known.count++
    Object.assign(known, { loadedAt, checkedAt, isRecent: isNew && known.loadedAt !== undefined, checking: undefined })
  }

  async #query<R>(node: Node, text: string): Promise<readonly R[]> {
    await this.#database.wake()
    return this.#database.executor.targetOf(node).queryQuickly<R>(text)
  }
}
