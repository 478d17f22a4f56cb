/**
 * The proxy's own connections to other databases than the URLs' one. A catalog can be read only in its own database, and a
 * server may have one database for each tenant. So there is a limit, and clients come first. A catalog that gets no
 * connection is not certain, and the primary serves what depends on it.
 */

import { lastRows } from '../../engines/postgres/connections/identify/kept-plan.ts'
import { inDatabase } from '../../engines/postgres/driver/config/client-config.ts'
import type { Driver } from '../../engines/postgres/driver/driver.ts'
import { OwnConnection, type OwnQueryOptions } from '../../engines/postgres/driver/own/own-connection.ts'
import { SharedConnection } from '../../engines/postgres/driver/own/shared-connection.ts'
import type { RunCatalogQuery } from '../../engines/postgres/statement/index.ts'
import type { ProxyDatabase } from './connector.ts'
import type { ProxyNode } from './engine.ts'

const TIMEOUT_MS = 5_000
/** A database without statements for this long yields its connection to one that has some. */
const UNUSED_MS = 1_500
/** How long the proxy opens none after a server was full. */
const FULL_MS = 10_000

interface Kept {
  readonly target: ProxyNode
  readonly connection: OwnConnection
  usedAt: number
}

export class CatalogConnections {
  readonly #database: ProxyDatabase
  readonly #driver: Driver
  readonly #limit: () => number
  /** By the name of the database. */
  readonly #kept = new Map<string, Kept>()
  /** The look-ups of all databases have one connection, and so run one at a time. */
  #shared: { readonly name: string; readonly target: ProxyNode; readonly connection: SharedConnection } | undefined
  #lookUps: Promise<unknown> = Promise.resolve()
  #fullUntil = Number.NEGATIVE_INFINITY

  constructor(database: ProxyDatabase, driver: Driver, limit: () => number) {
    this.#database = database
    this.#driver = driver
    this.#limit = limit
  }

  /** Runs a quick query, or rejects at once. `usedAt`: when the database last had a statement. */
  async query<R>(name: string, target: ProxyNode, text: string, usedAt: number): Promise<readonly R[]> {
    for (const [each, { connection }] of this.#kept) if (connection.isClosed) this.#kept.delete(each)
    if (this.#kept.get(name)?.target !== target) this.close(name)
    const kept = this.#kept.get(name) ?? this.#open(name, target, usedAt)
    kept.usedAt = usedAt
    return kept.connection.query({ text }, TIMEOUT_MS)
  }

  /** Runs `work` on the connection for look-ups. */
  lookUp<T>(
    name: string,
    target: ProxyNode,
    work: (query: RunCatalogQuery) => Promise<T>,
    timeoutMs: number,
    options: OwnQueryOptions,
  ) {
    const done = this.#lookUps.then(async () => {
      if (this.#shared?.name !== name || this.#shared.target !== target || !this.#shared.connection.isIdle) {
        await this.#shared?.connection.rest()
        const config = inDatabase(name, target.spec.clientConfig, this.#driver)
        this.#shared = { name, target, connection: new SharedConnection(this.#driver, config, this.#database.clock) }
      }
      return this.#shared.connection.run(client => work(text => lastRows(client, text)), timeoutMs, options.signal)
    })
    this.#lookUps = done.catch(() => {})

    return done
  }

  close(name: string): void {
    if (this.#shared?.name === name) void this.#shared.connection.rest()
    void this.#kept.get(name)?.connection.close()
    this.#kept.delete(name)
  }

  /** To be called when a server has no room for a client. Resolves to whether it may have some now. */
  async makeRoom(): Promise<boolean> {
    this.#fullUntil = this.#database.clock.now() + FULL_MS
    const closing = [...this.#kept.values()].map(({ connection }) => connection.close())
    if (this.#shared?.connection.isIdle) closing.push(this.#shared.connection.rest())
    await Promise.all(closing)
    this.#kept.clear()
    return closing.length > 0
  }

  #open(name: string, target: ProxyNode, usedAt: number): Kept {
    const { clock } = this.#database
    if (clock.now() < this.#fullUntil) throw new Error('the server is full')
    if (this.#kept.size >= this.#limit()) this.#evictFor(usedAt)
    const connection = new OwnConnection(this.#driver, inDatabase(name, target.spec.clientConfig, this.#driver), clock)
    const kept = { target, connection, usedAt }
    this.#kept.set(name, kept)
    return kept
  }

  #evictFor(usedAt: number): void {
    const since = this.#database.clock.now() - UNUSED_MS
    const [unused] = [...this.#kept].find(([, kept]) => kept.usedAt < since) ?? []
    if (usedAt < since || unused === undefined) {
      if (usedAt >= since) this.#warn()
      throw new Error('no connection is free')
    }
    this.close(unused)
  }

  #warn(): void {
    this.#database.log.once(
      'catalog-connections',
      `more than ${this.#limit()} further databases are in use at once, so the primary serves more of their reads. If the server has spare connections, raise --catalog-connections`,
    )
  }
}
