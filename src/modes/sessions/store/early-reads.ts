/**
 * Tells the operator when a read before `identify()` keeps the token store from moving reads to replicas.
 *
 * **Example.** A request brings an API key and no token, and looks the key up through the read pool. Its user is not known yet,
 * and may have just created that key, so the lookup needs the primary's position. The session keeps that position, because it may
 * not show the client older rows afterwards. The store's older position for the user then changes nothing.
 */
import type { OperatorLog } from '../../../core/events/operator-log.ts'

const EARLY_READ =
  'a read ran before identify(), for a client that sent credentials but no token. Such a request cannot use the token store, ' +
  'so all its reads run on the primary while the replicas lag. Look up keys and logins through db.primary.pool (with an ORM, ' +
  'on its write pool) or inside db.background.run(), and call identify() before any other read. This is logged once'

export class EarlyReads {
  readonly #log: Pick<OperatorLog, 'warn'> | undefined
  #isLogged = false

  constructor(log: Pick<OperatorLog, 'warn'> | undefined) {
    this.#log = log
  }

  /** `route`: the method and the path of the request that has read too early. */
  note(route = 'a request'): void {
    if (this.#isLogged) return

    this.#isLogged = true
    this.#log?.warn(`${route}: ${EARLY_READ}`)
  }
}
