import { ConfigurationError } from '../core/support/errors.ts'
import type { Observed } from '../database/observed.ts'

/**
 * Remembers which databases each registry (or meter) exports. Their names must differ: events identify a database by its name, so
 * two databases with one name would be counted together.
 */
export class Exported<To extends object> {
  readonly #what: string
  readonly #databases = new WeakMap<To, Set<Observed>>()

  /** `what`: the word for the exporter in errors, such as `registry`. */
  constructor(what: string) {
    this.#what = what
  }

  /** The databases that the registry (or meter) `to` exports now, as a live set. `undefined` before the first one. */
  of(to: To): ReadonlySet<Observed> | undefined {
    return this.#databases.get(to)
  }

  /**
   * Notes that the registry (or meter) `to` exports a database. Throws {@link ConfigurationError} if it already
   * exports one with the same name. Returns a function that removes the database again; its first call returns true.
   */
  add(to: To, db: Observed): () => boolean {
    const databases = this.#databases.get(to) ?? new Set()
    if ([...databases].some(({ name }) => name === db.name)) {
      throw new ConfigurationError(
        `this ${this.#what} already exports a database named "${db.name}". Give each database its own name, or close the other exporter first`,
      )
    }
    this.#databases.set(to, databases.add(db))
    return () => databases.delete(db)
  }
}
