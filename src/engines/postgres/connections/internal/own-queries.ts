/** Runs Tidemark's own SQL on one server: on a new connection, on a shared one, or behind the monitor's polls. */

import type pg from 'pg'
import type { Node } from '../../../../core/node/node.ts'
import type { Clock } from '../../../../core/time/clock.ts'
import { keepAliveFor } from '../../../../core/time/keep-alive.ts'
import type { PostgresNodeSpec } from '../../config.ts'
import type { Driver } from '../../driver/driver.ts'
import { type OwnQueryOptions, onOwnConnection } from '../../driver/own/own-connection.ts'
import { SharedConnection } from '../../driver/own/shared-connection.ts'
import { withSearchPath } from '../../statement/catalog/catalog-query.ts'
import type { CatalogQuery, MonitorSession, RunCatalogQuery } from '../../statement/index.ts'
import type { Lease } from '../application/lease.ts'
import type { Identifier } from '../identify/identifier.ts'
import { lastRows, queryKept } from '../identify/kept-plan.ts'
import type { MonitorConnection } from './monitor-connection.ts'
import { monitorSession, queryNewestTimeline } from './monitor-session.ts'
import { monitorConfigOf } from './own-pools.ts'

export interface OwnQueriesContext {
  readonly spec: PostgresNodeSpec
  readonly node: Node
  readonly driver: Driver
  readonly clock: Clock
  readonly identifier: Identifier
  readonly monitor: MonitorConnection
  readonly connectTimeoutMs: number
}

/** The application's connections to the server. `PostgresNode` describes the members. */
export interface ApplicationPool {
  readonly prefersMonitorUser: boolean
  readonly idleCount: number
  acquired(): Promise<Lease>
  cut(lease: Lease): void
}

export class OwnQueries {
  readonly #context: OwnQueriesContext
  readonly #pool: ApplicationPool
  readonly #monitor: MonitorConnection
  readonly #lookUps: SharedConnection
  #lookUpsAsMonitor: SharedConnection | undefined
  #lastBehindMonitor: Promise<unknown> = Promise.resolve()

  constructor(context: OwnQueriesContext, pool: ApplicationPool) {
    this.#context = context
    this.#pool = pool
    this.#monitor = context.monitor
    this.#lookUps = new SharedConnection(context.driver, context.spec.clientConfig, context.clock)
  }

  /**
   * Runs a query of Tidemark's own on a new connection, and returns the rows of the last statement in `text`. Rejects
   * with the error, or at the deadline.
   */
  query<R extends pg.QueryResultRow>(text: string, timeoutMs: number): Promise<R[]> {
    const { spec, driver, clock } = this.#context
    const work = async (client: pg.Client) => [...(await lastRows<R>(client, text))]
    return onOwnConnection(driver, spec.clientConfig, timeoutMs, clock, work)
  }

  /** As {@link query}, for several queries, on a connection that calls in quick succession share. */
  queryMany<T>(work: (query: RunCatalogQuery) => Promise<T>, timeoutMs: number, options?: OwnQueryOptions): Promise<T> {
    const { spec, driver, clock, identifier } = this.#context
    const asMonitor = this.#pool.prefersMonitorUser
    if (asMonitor) this.#lookUpsAsMonitor ??= new SharedConnection(driver, monitorConfigOf(spec), clock)

    const connection = asMonitor ? this.#lookUpsAsMonitor! : this.#lookUps
    const path = asMonitor ? identifier.applicationPath : undefined
    const done = connection.run(client => work(withSearchPath(text => lastRows(client, text), path)), timeoutMs, options?.signal)
    return options?.keepAlive === false ? done : keepAliveFor(clock, done)
  }

  /**
   * Runs a quick query of Tidemark's own on the monitor's connection. While the monitor has none, a free connection of
   * the pool serves. Rejects if there is neither. `kept`: see `CatalogSource`.
   */
  queryBehindMonitor<R>(text: string, kept?: CatalogQuery | string): Promise<readonly R[]> {
    return this.#behindMonitor(() => this.#queryBehindMonitor<R>(text, kept))
  }

  /** See `CatalogSource`. */
  onMonitor<T>(work: (session: MonitorSession) => Promise<T>): Promise<T> {
    return this.#behindMonitor(() => work(monitorSession(this.#monitor.current, this.#context.clock)))
  }

  /** Lends the monitor's connection for quick queries, one after another. Rejects if the monitor has none. */
  runBehindMonitor<R>(work: (client: pg.Client) => Promise<R>): Promise<R> {
    return this.#behindMonitor(async () => {
      const client = await this.monitorClient()
      if (client === undefined) throw new Error('the monitor has no connection')
      return work(client)
    })
  }

  /** One at a time, so that the monitor never waits behind more than one query. */
  #behindMonitor<T>(work: () => Promise<T>): Promise<T> {
    const done = this.#lastBehindMonitor.then(work)
    this.#lastBehindMonitor = done.catch(() => {})
    return done
  }

  async #queryBehindMonitor<R>(text: string, kept: CatalogQuery | string | undefined): Promise<readonly R[]> {
    const monitor = await this.#monitor.whenOpen()
    if (monitor?.isPooled === false && kept !== undefined) return queryKept(monitor.client, text, kept)
    if (monitor !== undefined) return lastRows(monitor.client, text)

    const { node, clock, connectTimeoutMs } = this.#context
    if (node.health.limitation === undefined || this.#pool.idleCount === 0) throw new Error('the monitor has no connection')
    const lease = await this.#pool.acquired()
    const limit = clock.setTimer(() => this.#pool.cut(lease), connectTimeoutMs)
    return lastRows<R>(lease.connection, text).finally(() => {
      limit.cancel()
      lease.release()
    })
  }

  /** The monitor's open connection, for a quick query with values. `undefined`: it has none. */
  async monitorClient(): Promise<pg.Client | undefined> {
    return (await this.#monitor.whenOpen())?.client
  }

  /** Uses the monitor's connection, because the application's user may lack the privileges. */
  newestTimeline(incarnation: string): Promise<number | undefined> {
    return this.#behindMonitor(async () => queryNewestTimeline(await this.#monitor.whenOpen(), incarnation))
  }

  /** Closes the shared connections, until they are needed again. */
  rest(): void {
    void this.#lookUps.rest()
    void this.#lookUpsAsMonitor?.rest()
  }
}
