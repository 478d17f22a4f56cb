/**
 * The settings that a pooler keeps with the client's connection, such as `TimeZone`.
 *
 * The server reports each change of these settings. PgBouncer remembers the value, and sets it on every session that the
 * connection gets later. So one user's time zone would reach the connection's next user, even in transaction mode.
 *
 * `RESET ALL` cannot undo that: PgBouncer also applies the startup parameters by SET, so it would drop `application_name` and
 * `client_encoding`. Instead, Tidemark follows the same reports, and restores the values of the new connection.
 */
import { type Connection, OWN_TYPES, onReportedSetting, sendAndWait } from '../../driver/driver.ts'

/** As the server spells them. PgBouncer always tracks the first five, and the others by `track_extra_parameters`. */
const NAMES = [
  'client_encoding',
  'DateStyle',
  'TimeZone',
  'standard_conforming_strings',
  'application_name',
  'IntervalStyle',
  'search_path',
  'default_transaction_read_only',
  'session_authorization',
]
const CURRENT_VALUES = `SELECT ${NAMES.map(name => `pg_catalog.current_setting('${name}') AS "${name}"`).join(', ')}`

export class TrackedParameters {
  readonly #connection: Connection
  /** The initial value of each setting that has another value now. */
  readonly #changed = new Map<string, string>()

  /** Call it before the connection's first user. Rejects if the connection fails. */
  static async of(connection: Connection): Promise<TrackedParameters> {
    const { rows } = await sendAndWait(connection, { text: CURRENT_VALUES, types: OWN_TYPES })
    return new TrackedParameters(connection, rows[0])
  }

  private constructor(connection: Connection, initialValues: Readonly<Record<string, string>>) {
    this.#connection = connection
    onReportedSetting(connection, (name, value) => {
      const initial = initialValues[name]
      if (initial === undefined || initial === value) this.#changed.delete(name)
      else this.#changed.set(name, initial)
    })
  }

  get areChanged(): boolean {
    return this.#changed.size > 0
  }

  /** Call it outside a transaction. If it rejects, the connection must be closed. */
  async restore(): Promise<void> {
    if (!this.areChanged) return

    await this.#set([...this.#changed])

    // A session that already had the value reports nothing.
    const unreportedName = this.#changed.get('application_name')
    if (unreportedName) await this.#makeServerReport(unreportedName)
    this.#changed.clear()
  }

  /**
   * A pooler learns a value only from a report. Usually there is one, because it first gives the session the last user's value.
   * But PgBouncer skips that if the two differ only in case, and before 1.22 also if that value is empty, as after `RESET ALL`.
   * It would then remember the last user's name for good. A transaction keeps one session, so a change in it is always reported.
   */
  async #makeServerReport(name: string): Promise<void> {
    await sendAndWait(this.#connection, "BEGIN; SET application_name = ''")
    await this.#set([['application_name', name]])
    await sendAndWait(this.#connection, 'COMMIT')
  }

  async #set(settings: readonly (readonly [name: string, value: string])[]): Promise<void> {
    const calls = settings.map(([name], at) => `pg_catalog.set_config('${name}', $${at + 1}, false)`)
    const values = settings.map(([, value]) => value)
    await sendAndWait(this.#connection, { text: `SELECT ${calls.join(', ')}`, values, types: OWN_TYPES })
  }
}
