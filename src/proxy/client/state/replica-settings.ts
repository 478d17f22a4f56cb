/** Keeps a replica's session at the values of the primary's session, for every setting that a read can depend on. */
import type { ServerConnection } from '../../backend/wire/server-connection.ts'
import { Refusal } from '../../wire/index.ts'
import { assignments, queryDefaults, queryValues, type Settings } from './settings.ts'

/** How long the same values are not tried again after the replica has refused them. */
const REFUSED_MS = 5_000

/** The replica's session is well, but cannot get these values. */
export class OtherSettingsError extends Error {}

export class ReplicaSettings {
  readonly #connection: ServerConnection
  /** As asked of this session, or given to it. */
  readonly #values = new Map<string, string | null>()
  readonly #given = new Set<string>()
  /** The settings whose general values the session has. */
  #equals: Settings | undefined
  #version = 0
  #refused: { readonly values: string; readonly until: number; readonly error: Error } | undefined

  constructor(connection: ServerConnection) {
    this.#connection = connection
  }

  /**
   * Whether the session is known to have the general values, and those of `names`. `version` changes whenever the
   * session may have changed by itself: by a reload, or by code.
   */
  match(settings: Settings, names: readonly string[], version: number): boolean {
    if (version !== this.#version) {
      this.#values.clear()
      this.#equals = undefined
      this.#version = version
    }
    if (this.#equals !== settings && settings.general.some(name => this.#differs(name, settings))) return false
    this.#equals = settings
    return !names.some(name => this.#differs(name, settings))
  }

  /** Rejects with {@link OtherSettingsError}, or if the connection is lost. */
  async adopt(settings: Settings, names: readonly string[], now: number): Promise<void> {
    this.#equals = undefined
    const all = [...new Set([...settings.general, ...names])]
    const unknown = all.filter(name => !this.#values.has(name))
    if (unknown.length > 0) for (const entry of await queryValues(this.#connection, unknown)) this.#values.set(...entry)
    const different = all.filter(name => this.#differs(name, settings))
    if (different.length === 0) return

    const values = JSON.stringify(different.map(name => [name, settings.values.get(name)]))
    if (this.#refused?.values === values && now < this.#refused.until) throw this.#refused.error

    await this.#give(different, settings).catch(cause => {
      if (!(cause instanceof Refusal || cause instanceof OtherSettingsError)) throw cause
      const reason = cause instanceof Refusal ? `error ${cause.code}` : cause.message
      const error = new OtherSettingsError(`it cannot get the primary's ${different.join(', ')}: ${reason}`)
      this.#refused = { values, until: now + REFUSED_MS, error }
      throw error
    })
  }

  /**
   * A session cannot lose a custom setting again. If the proxy has given it, the primary's session once had it too, and
   * has it empty now. An extension's setting exists only where its library is loaded.
   */
  async #give(different: readonly string[], { values }: Settings): Promise<void> {
    const surplus = different.filter(name => values.get(name) === null && !this.#given.has(name))
    const defaults = surplus.length === 0 ? [] : await queryDefaults(this.#connection, surplus)
    if (defaults.length < surplus.length) throw new OtherSettingsError('only the replica has such a setting')
    for (const name of defaults) this.#values.set(name, null)
    const names = different.filter(name => !defaults.includes(name))
    if (names.length > 0) await this.#connection.query(assignments(names, values, this.#values))
    for (const name of names) {
      this.#values.set(name, values.get(name) ?? null)
      this.#given.add(name)
    }
  }

  #differs(name: string, { values }: Settings): boolean {
    return this.#values.get(name) !== values.get(name)
  }
}
