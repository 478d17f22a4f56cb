/** The pool that applications use: a `pg.Pool` whose statements go to the right server. */
import type pg from 'pg'
import type { Executor } from '../../../core/database/executor.js'
import { ConfigurationError } from '../../../core/support/errors.js'
import { lentClient, whileSetUp } from '../connections/lent-client.js'
import type { PostgresNode } from '../connections/postgres-node.js'
import { emitConnect, ownListener } from '../connections/set-up.js'
import { clientsOf } from '../driver/client-fields.js'
import type { QueryInput } from '../driver/driver.js'
import { isSubmittable, type Submittable } from '../driver/submittable.js'
import { controlClientClass } from './control-client.js'
import { emitPoolError } from './pool-errors.js'
import { PoolRequests, type Release, type RoutedPoolOptions } from './pool-requests.js'
import { RoutedClient } from './routed-client.js'

type ConnectCallback = (error: Error | undefined, client: unknown, release: Release) => void

/**
 * Takes the place of a `pg.Pool`, with `instanceof`, promises and callbacks, events and counts. For the main differences,
 * such as the reset of a connection at its release, see docs/limits.md#the-pool.
 *
 * It has no connections of its own: each node has a pool behind it. Its counts and events are those of these pools together,
 * and its `options` are those of the primary's pool.
 *
 * `connect()` gives one of two kinds of clients:
 *
 * - With one node only, or where `db.pool` sends every read to the primary: a connection to the primary, as a plain
 *   pool does.
 * - Otherwise: a client that gets a connection of its own only when a statement needs that. So its reads can go to
 *   replicas. Except with `latest`, they work while there is no primary. If no node at all can be used, it tries the
 *   primary at once.
 *
 * **Differences in connections**
 *
 * - In a session with replicas, `connect()` opens no connection. Until the client keeps one, it gets
 *   no notices, notifications or `error` events.
 * - Until a client keeps a connection to the primary, its `processID` is a virtual PID. Send
 *   `SELECT pg_cancel_backend($1)` with it through Tidemark or a `new pool.Client()`, in the same process. Other
 *   connections and `pg_stat_activity` do not know it.
 * - `max` counts for each server. With `max: 1`, the callers of one pool object go one after the
 *   other, so a read that waits for a replica holds up everybody.
 * - Tidemark opens connections of its own beside the pools. A patch of
 *   `pg.Client` applies to them, too.
 * - With replicas, a connection stays open after an SQL error in `pool.query()`. `pg` closes it.
 * - Tidemark checks each new connection, and refuses a server that does not answer like PostgreSQL.
 * - The next caller waits for a connection's reset, or gets a new connection after 50 ms.
 * - With `allowExitOnIdle`, the process may end up to a second later.
 *
 * **Differences in events and properties**
 *
 * - Counts, and the events `connect` and `remove`, cover the pools of all servers. The events
 *   come only on `db.pool` and `db.eventual.pool`.
 * - `error` is emitted only for the primary's idle connections, and not at all with `failoverWaitMs`.
 * - `options` are those of the current primary's pool. So they change with a failover.
 * - Callbacks and a client's events run in their caller's session. Reads in a `notification` listener see
 *   the commit that has notified.
 * - `error` events without a listener are dropped. They never end the process.
 * - Your own `client.emit('error', …)` does not reach the pool. Close a client with `release(true)`.
 * - `db.pool.end()` closes the database object. `session.pool.end()` closes only that pool object.
 *
 * **Differences in queries**
 *
 * - In a session, most single writes are followed by `BEGIN`, `COMMIT` and a query for the commit's
 *   LSN, in one request. You see them in the server's log and in `pg_stat_statements`.
 * - A commit belongs to the sessions that were current when its statements were sent.
 * - `release(true)` and `end()` fail a client's unfinished statements. If the client keeps no
 *   connection yet, its read goes on running on the server. With replicas, `end()` on a member of the
 *   pool's private list of clients lets a statement of `pool.query()` finish.
 * - `setTypeParser` of a client works until its release.
 * - The driver's pipeline mode refuses the option `rows` of a query (portals in parts). Use a cursor.
 * - `query_timeout` also cancels the statement on the server. Roll an open
 *   transaction back. The time-out of a cursor, a stream or a `Query` object closes the connection.
 */
export type RoutedPool = pg.Pool

/**
 * Creates the pool that applications use. Its class extends the driver's `Pool`. The class is made at run time, since
 * `pg` is an optional peer dependency and is loaded lazily.
 */
export function createRoutedPool(options: RoutedPoolOptions): RoutedPool {
  const { driver, nodes } = options

  // Libraries test clients with `instanceof Client` (Drizzle does).
  Object.setPrototypeOf(RoutedClient.prototype, driver.Client.prototype)

  class TidemarkPool extends driver.Pool {
    readonly #requests = new PoolRequests(options, this)

    // The driver declares one overload for each way to call. This method implements all of them.
    override connect(): Promise<pg.PoolClient>
    override connect(
      callback: (err: Error | undefined, client: pg.PoolClient | undefined, done: (release?: unknown) => void) => void,
    ): void
    override connect(callback?: unknown): Promise<pg.PoolClient> | undefined {
      const client = this.#requests.checkOut()
      if (typeof callback !== 'function') return client as Promise<never>
      client.then(
        client => process.nextTick(callback as ConnectCallback, undefined, client, client.release),
        error => process.nextTick(callback as ConnectCallback, error, undefined, () => {}),
      )
      return undefined
    }

    /**
     * Like the driver's `query`. With one node, the driver's own method does the work. For a cursor or a stream, the
     * promise resolves when it has ended.
     */
    override query(input: unknown, values?: unknown, callback?: unknown): never {
      if (typeof callback === 'object' && callback !== null) throw new ConfigurationError(NO_OPTIONS)
      if (this.#requests.hasOneWriter && !isSubmittable(input)) {
        this.#requests.announce(input)
        return (super.query as (...args: unknown[]) => never)(input, values, callback)
      }
      return this.#requests.query(input as QueryInput | Submittable, values, callback) as never
    }

    override end(): Promise<void>
    override end(callback: () => void): void
    override end(callback?: () => void): Promise<void> | undefined {
      return this.#requests.end(callback)
    }

    static create(): RoutedPool {
      const pool = Object.assign(new TidemarkPool(), { Client: controlClientClass(driver.Client) })
      const fields = combinedFields(nodes, pool.#requests)
      return Object.defineProperties(pool, fields)
    }
  }
  return TidemarkPool.create()
}

/** The public fields of a pool, for all nodes' pools together. */
function combinedFields(nodes: RoutedPoolOptions['nodes'], requests: PoolRequests): PropertyDescriptorMap {
  const sum = (count: (node: PostgresNode) => number) => nodes().reduce((total, node) => total + count(node), 0)
  return {
    options: { get: () => requests.primary.pool.options },
    totalCount: { get: () => sum(({ pool }) => pool.totalCount) },
    idleCount: { get: () => sum(({ idleCount }) => idleCount) },
    waitingCount: { get: () => requests.waitingCount + sum(node => node.waitingCount) },
    expiredCount: { get: () => sum(({ pool }) => pool.expiredCount) },
    // Private in the driver, but some libraries read it.
    _clients: { get: () => nodes().flatMap(({ pool }) => clientsOf(pool).map(lentClient)) },
  }
}

/**
 * Makes `pool()` emit the events of a node's pool. Do not call it for a session's pool: the node's pool would keep
 * that pool in memory after the session.
 *
 * @internal
 */
export function forwardEvents(
  node: PostgresNode,
  pool: () => RoutedPool,
  executor: () => Pick<Executor, 'cluster' | 'failover'>,
): void {
  if (!node.owned) return
  const passOn = (client: pg.PoolClient) => whileSetUp(client, emitConnect(pool(), lentClient(client)))
  node.pool.on('connect', ownListener(passOn, pool))
  node.pool.on('remove', client => pool().emit('remove', lentClient(client)))
  // The node's pool replaces a broken idle connection by itself.
  node.pool.on('error', (error, client) => emitPoolError(pool(), executor(), error, lentClient(client), node.node))
}

const NO_OPTIONS =
  'query() of a pool takes a callback after the values, as in pg, and no options: give those to query() of a session, such as db.currentSession'
