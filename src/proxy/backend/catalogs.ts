/** Each database of a server has a catalog of its own. So each has its own classifier, while it has clients. */
import type pg from 'pg'
import { destinationOf, withUser } from '../../engines/postgres/driver/client-config.js'
import { connectClient, type Driver, destroy, OWN_TYPES } from '../../engines/postgres/driver/driver.js'
import { onOwnConnection } from '../../engines/postgres/driver/own-connection.js'
import { CatalogClassifier } from '../../engines/postgres/statement/catalog-classifier.js'
import type { CatalogSource } from '../../engines/postgres/statement/catalog-watch.js'
import type { ProxyDatabase } from './connector.js'
import type { ProxyNode } from './engine.js'

const TIMEOUT_MS = 5_000

export class DatabaseCatalog {
  readonly classifier: CatalogClassifier
  /** Whether the log tells which of its tables were written (`latestByTable`). Only for the database of the URLs. */
  readonly hasMarks: boolean
  /** Counts the migrations that have added code. Clients may have run it before that was noticed. */
  surprises = 0
  clients = 0
  readonly #kept = new Map<ProxyNode, { readonly client: pg.Client; readonly ready: Promise<unknown> }>()
  readonly #driver: Driver
  readonly #database: ProxyDatabase

  /** `name`: `undefined` for the database of the URLs. */
  constructor(database: ProxyDatabase, driver: Driver, name: string | undefined, byTable: boolean) {
    this.#driver = driver
    this.#database = database
    this.hasMarks = byTable && name === undefined
    const sources = new Map(database.nodes.map(node => [node, this.#sourceOf(node, name)]))
    this.classifier = new CatalogClassifier({
      cluster: database.cluster,
      clock: database.clock,
      nodes: () => database.nodes.map(node => sources.get(node)!),
      tableScopes: this.hasMarks,
      warn: (message, cause) => database.warn(name === undefined ? message : `in the database ${name}, ${message}`, cause),
      wake: () => database.wake(),
    })
  }

  /** An open connection would keep others from dropping or copying the database. */
  close(): void {
    this.classifier.stop()
    for (const { client } of this.#kept.values()) client.end().catch(() => {})
    this.#kept.clear()
  }

  #sourceOf(target: ProxyNode, name: string | undefined): CatalogSource {
    const { node, own, spec } = target
    const resetConnections = () => void this.surprises++
    if (name === undefined) {
      return { node, resetConnections, askMany: own.askMany.bind(own), askBehindMonitor: own.askBehindMonitor.bind(own) }
    }
    const config = () => {
      const { user, password } = new this.#driver.Client(spec.clientConfig)
      return { ...withUser({ user, password }, spec.clientConfig, this.#driver), database: name }
    }
    return {
      node,
      resetConnections,
      askBehindMonitor: text => this.#askKept(target, config, text),
      askMany: (work, timeoutMs, options) => {
        const onClient = (client: pg.Client) => work(text => lastRows(client, text))
        return onOwnConnection(this.#driver, config(), timeoutMs, this.#database.clock, onClient, options)
      },
    }
  }

  async #askKept<R>(target: ProxyNode, config: () => pg.ClientConfig, text: string): Promise<readonly R[]> {
    if (!this.#kept.has(target)) {
      const client = new this.#driver.Client(config()).on('error', () => {})
      this.#kept.set(target, { client, ready: connectClient(client) })
    }
    const { client, ready } = this.#kept.get(target)!
    const timer = this.#database.clock.setTimer(() => destroy(client), TIMEOUT_MS)
    try {
      await ready
      return await lastRows(client, text)
    } catch (error) {
      this.#kept.delete(target)
      destroy(client)
      throw error
    } finally {
      timer.cancel()
    }
  }
}

async function lastRows<R>(client: pg.Client, text: string): Promise<readonly R[]> {
  return [await client.query({ text, types: OWN_TYPES })].flat().at(-1)!.rows
}

/** Clients that connect for each request leave short gaps. PostgreSQL waits five seconds before it refuses a DROP DATABASE. */
const LINGER_MS = 2_000

export class Catalogs {
  readonly main: DatabaseCatalog
  readonly #mainName: string | undefined
  readonly #others = new Map<string, DatabaseCatalog>()
  readonly #database: ProxyDatabase
  readonly #driver: Driver

  constructor(database: ProxyDatabase, driver: Driver, byTable: boolean) {
    this.#database = database
    this.#driver = driver
    this.#mainName = destinationOf(database.nodes[0]!.spec.clientConfig, driver).database
    this.main = new DatabaseCatalog(database, driver, undefined, byTable)
  }

  /** Call {@link leave} when the client has gone. */
  enter(name: string): DatabaseCatalog {
    if (name === this.#mainName) return this.main
    const catalog = this.#others.get(name) ?? new DatabaseCatalog(this.#database, this.#driver, name, false)
    this.#others.set(name, catalog)
    catalog.clients++
    return catalog
  }

  leave(name: string): void {
    const catalog = this.#others.get(name)
    if (catalog === undefined) return
    this.#database.clock.setTimer(() => {
      if (--catalog.clients > 0) return
      this.#others.delete(name)
      catalog.close()
    }, LINGER_MS)
  }

  close(): void {
    for (const catalog of [this.main, ...this.#others.values()]) catalog.close()
  }
}
