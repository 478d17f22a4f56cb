/** The fields of a `pg.Client`, for a client that may have no connection. Tracers, loggers and ORMs read them. */
import type pg from 'pg'
import type { Connection, Driver } from '../driver.ts'

/** The public fields, and the private ones that the driver's own `cancel` and its pool read. */
const FIELDS = [
  'user database host port password ssl replication binary connectionParameters',
  '_activeQuery _queryQueue _sentQueryQueue _types _ending _ended _queryable',
].flatMap(line => line.split(' '))

const unconnected = new WeakMap<object, pg.Client>()

/** Makes the objects with this prototype show the fields of the client that `source` returns. */
export function showFields<C extends object>(prototype: C, source: (client: C) => object): void {
  for (const name of FIELDS) {
    Object.defineProperty(prototype, name, {
      get(this: C) {
        return Reflect.get(source(this), name)
      },
      set(this: C, value: unknown) {
        Object.defineProperty(this, name, { value, writable: true, configurable: true, enumerable: name !== 'password' })
      },
    })
  }
}

/** A client as the pool with these options would make it. It has no socket, and never connects. */
export function unconnectedClient(driver: Driver, options: pg.PoolOptions): pg.Client {
  // The pool hides the password from a copy of its options.
  const client =
    unconnected.get(options) ?? new driver.Client({ ...options, password: options.password, connection: {} } as never)
  unconnected.set(options, client)
  return client
}

/**
 * The driver's object for the protocol, without its list of prepared statements. A library that manages this list would
 * expect to meet the same connection under this client again.
 */
export function wireOf({ connection: wire }: { readonly connection: object }): object {
  return new Proxy(wire, { get: (target, key) => (key === 'parsedStatements' ? undefined : Reflect.get(target, key)) })
}

/** As {@link wireOf}, for a client without a connection. */
export function unconnectedWire(driver: Driver): object {
  return wireOf({ connection: new (Reflect.get(driver, 'Connection'))() })
}

/** The key of the protocol's own cancel request. */
export function secretKeyOf(connection: Connection): unknown {
  return Reflect.get(connection, 'secretKey')
}

/** The clients of a pool, also those in use. */
export function clientsOf(pool: pg.Pool): readonly pg.Client[] {
  return Reflect.get(pool, '_clients')
}
