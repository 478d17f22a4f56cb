import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { withPort } from '../../test/support/database.ts'
import { CHEAP_LOGINS, type PgBouncerOptions, startPgBouncer } from '../../test/support/pgbouncer.ts'
import type { Environment } from './environments.ts'

/** PgBouncer's default. In session mode, each connection of each pool needs a server connection of its own. */
const SERVER_CONNECTIONS = { transaction: 20, session: 100 }
/** With the default of 15, a stalled server on a busy machine could fail the plain pool, too. */
const LOGIN_SECONDS = 120

/** Puts an environment's poolers and outages between an application and its servers. */
export class Network {
  readonly #environment: Environment
  readonly #users: NonNullable<PgBouncerOptions['users']>
  readonly #parts: { close(): unknown }[] = []

  /** `users` has the passwords of those who log in besides the user of a server's URL. */
  constructor(environment: Environment, users: PgBouncerOptions['users'] = {}) {
    this.#environment = environment
    this.#users = users
  }

  /** Resolves to the URL that the application uses for this server. */
  async toServer(url: string): Promise<string> {
    const mode = this.#environment.pooler
    if (mode === 'none') return url

    const settings = {
      ...CHEAP_LOGINS,
      pool_mode: mode,
      default_pool_size: SERVER_CONNECTIONS[mode],
      server_connect_timeout: LOGIN_SECONDS,
    }
    const pooler = await startPgBouncer(url, { settings, users: this.#users })
    this.#parts.push(pooler)
    return pooler.url
  }

  /** An unusable replica resets every connection. A stopped one would free its port for another test's server. */
  async toReplica(url: string): Promise<string> {
    if (this.#environment.replicas !== 'unusable') return this.toServer(url)

    const dead = createServer(socket => socket.resetAndDestroy())
    this.#parts.push(dead)
    await once(dead.listen(0, '127.0.0.1'), 'listening')
    return this.toServer(withPort(url, (dead.address() as AddressInfo).port))
  }

  async close(): Promise<void> {
    for (const part of this.#parts.splice(0).reverse()) await part.close()
  }
}
