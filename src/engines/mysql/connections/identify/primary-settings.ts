/**
 * Keeps the settings of all connections those of the primary's newest login, so that a replica answers as the primary
 * would. When a login shows new ones, as after `SET GLOBAL time_zone`, older connections are replaced.
 */
import type { Clock } from '../../../../core/time/clock.ts'
import { isServerError } from '../../driver/driver-errors.ts'
import type { Row, RunQuery } from '../../server/internal-queries.ts'
import { adopt, type LoginSettings } from '../../server/session-settings.ts'

/** A replica that cannot have the primary's settings is tried again after this time. */
const MISFIT_MS = 60_000

/** The settings of one node. */
export class NodeSettings {
  /** Those of the newest login on this node. */
  login: LoginSettings | undefined
  readonly #clock: Clock
  readonly #ofPrimary: () => LoginSettings | undefined
  readonly #onMisfit: () => void
  #lastOfPrimary: LoginSettings | undefined
  #misfit: { readonly reason: string; readonly key: string; readonly until: number } | undefined

  constructor(clock: Clock, ofPrimary: () => LoginSettings | undefined, onMisfit: () => void) {
    this.#clock = clock
    this.#ofPrimary = ofPrimary
    this.#onMisfit = onMisfit
  }

  /** Why this replica cannot answer as the primary would. `undefined`: no reason is known. */
  get difference(): string | undefined {
    const misfit = this.#misfit
    return misfit !== undefined && misfit.key === this.#wanted?.key && this.#clock.now() < misfit.until
      ? misfit.reason
      : undefined
  }

  /** Whether a new connection would get these settings. `forReads`: it would get the primary's. */
  areCurrent(settings: LoginSettings | undefined, forReads: boolean): boolean {
    return forReads ? settings?.key === this.#wanted?.key : settings === undefined || settings.key === this.login?.key
  }

  /**
   * Gives a connection for reads the primary's settings. `own`: those of its login. Resolves to `undefined` while the
   * primary's are not known. Rejects if the server cannot have them.
   */
  async forReads(query: RunQuery, own: LoginSettings | undefined): Promise<{ source: LoginSettings; values: Row } | undefined> {
    const source = this.#wanted
    if (source === undefined) return undefined
    const values = own === undefined ? 'it does not report its settings' : await adopt(query, own, source, isServerError)
    if (typeof values !== 'string') return { source, values }
    this.#misfit = { reason: values, key: source.key, until: this.#clock.now() + MISFIT_MS }
    this.#onMisfit()
    throw new Error(`the replica could return different results than the primary: ${values}`)
  }

  get #wanted(): LoginSettings | undefined {
    this.#lastOfPrimary = this.#ofPrimary() ?? this.#lastOfPrimary
    return this.#lastOfPrimary
  }
}
