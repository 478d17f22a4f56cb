import type pg from 'pg'
import type { Timer } from '../../../../core/time/clock.ts'
import { destroy } from '../driver.ts'

/** An option of the pool for adapters: an ORM limits the login separately from the wait for a free connection. */
export const LOGIN_TIMEOUT_MS = Symbol('login timeout')

type ClientClass = new (config: pg.ClientConfig) => pg.Client

/**
 * Gives each login of a pool a deadline, with the pool's own error. `connectionTimeoutMillis` cannot serve: it also limits
 * the wait for a free connection, whatever the server's role. And the pool shows a client only after its login.
 */
export function limitLogins(pool: pg.Pool, deadline: (onLate: () => void) => Timer): void {
  const maker = pool as pg.Pool & { Client: ClientClass }
  maker.Client = new Proxy(maker.Client, {
    construct(Client, [config]) {
      const client = new Client(config)
      const timer = deadline(() => destroy(client, new Error('Connection terminated due to connection timeout')))
      // When a `password` function rejects, the driver fails the login, but leaves the socket open and emits no `end`.
      const close = () => destroy(client)
      client.connection?.on('error', close)
      const stop = () => {
        timer.cancel()
        client.connection?.off('error', close)
        client.off('connect', stop).off('end', stop)
      }
      return client.on('connect', stop).on('end', stop)
    },
  })
}
