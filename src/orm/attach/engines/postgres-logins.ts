/**
 * Lets the ORM's provider choose the user of each login. `pg` can fetch only the password late: it fixes the user when a
 * client is constructed, which cannot wait. So the client opens its socket as usual, under the usual timeouts, and holds back
 * its startup message until the provider has answered.
 */
import type pg from 'pg'
import { type Driver, destroy, isDestroyed } from '../../../engines/postgres/driver/driver.ts'
import { type LoginProvider, loginProviders } from '../../../engines/sql/connections/login-providers.ts'

type ClientClass = Driver['Client']

interface Internals {
  readonly connectionParameters: object
  readonly connection: { startup(parameters: object): void }
}

/** Returns a view of the driver whose clients consult `loginProviders`. The driver itself is unchanged. */
export function withLoginProviders(driver: Driver): Driver {
  const consulting = (Client: ClientClass) =>
    new Proxy(Client, {
      construct(target, args, newTarget) {
        const client: pg.Client = Reflect.construct(target, args, newTarget)
        const provider = loginProviders.get(client.password as never)
        if (provider !== undefined) delayStartup(client, provider, driver)
        return client
      },
    })

  const Pool = new Proxy(driver.Pool, {
    construct(target, args, newTarget) {
      const pool: { Client: ClientClass } = Reflect.construct(target, args, newTarget)
      return Object.assign(pool, { Client: consulting(pool.Client) })
    },
  })
  return Object.create(driver, { Client: { value: consulting(driver.Client) }, Pool: { value: Pool } })
}

function delayStartup(client: pg.Client, provider: LoginProvider, driver: Driver): void {
  const { connection, connectionParameters } = client as unknown as Internals
  const { startup } = connection

  const logIn = async (parameters: object) => {
    const login = await provider(connectionParameters as never)
    if (isDestroyed(client)) return

    // The driver applies its defaults, such as `PGPASSWORD`. Without `ssl`, it would refuse `PGSSLNEGOTIATION=direct`.
    const { user, password } = new driver.Client({ user: client.user, ...login, ssl: true } as pg.ClientConfig)
    Object.assign(client, { user, password })
    Object.assign(connectionParameters, { user, password })
    startup.call(connection, { ...parameters, user })
  }
  connection.startup = parameters => {
    logIn(parameters).catch(error => destroy(client, error instanceof Error ? error : new Error(String(error))))
  }
}
