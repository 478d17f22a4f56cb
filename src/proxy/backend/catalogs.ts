/** Each database of a server has a catalog of its own. So each has its own classifier, while it has clients. */
import { destinationOf } from '../../engines/postgres/driver/config/client-config.ts'
import type { Driver } from '../../engines/postgres/driver/driver.ts'
import { CatalogClassifier } from '../../engines/postgres/statement/catalog-classifier.ts'
import type { CatalogSource } from '../../engines/postgres/statement/watch/knowledge.ts'
import { CatalogConnections } from './catalog-connections.ts'
import type { ProxyDatabase } from './connector.ts'
import type { ProxyNode } from './engine.ts'

export class DatabaseCatalog {
  /** Whether the log tells which of its tables were written. Only for the database of the URLs. */
  readonly hasMarks: boolean
  /** Counts the migrations that have added code. Clients may have run it before that was noticed. */
  codeChanges = 0
  clients = 0
  readonly #classifier: CatalogClassifier
  readonly #database: ProxyDatabase
  readonly #connections: CatalogConnections
  #isUsed = false
  #usedAt = Number.NEGATIVE_INFINITY

  /** `name`: `undefined` for the database of the URLs. */
  constructor(database: ProxyDatabase, connections: CatalogConnections, name: string | undefined) {
    this.#database = database
    this.#connections = connections
    this.hasMarks = name === undefined
    this.#classifier = new CatalogClassifier({
      cluster: database.cluster,
      clock: database.clock,
      nodes: () => database.nodes.map(target => ({ node: target.node, ...this.#sourceOf(target, name) })),
      tableScopes: false,
      log: name === undefined ? database.log : database.log.forPart(`in the database ${name}, `),
      wake: () => database.wake(),
    })
  }

  /** Each use tells that the database has statements, and so deserves a connection. */
  get classifier(): CatalogClassifier {
    this.#isUsed = true
    return this.#classifier
  }

  #sourceOf(target: ProxyNode, name: string | undefined): Omit<CatalogSource, 'node'> {
    const resetConnections = () => void this.codeChanges++
    if (name !== undefined) {
      return {
        resetConnections,
        queryMany: (...rest) => this.#connections.lookUp(name, target, ...rest),
        queryBehindMonitor: text => {
          if (this.#isUsed) this.#usedAt = this.#database.clock.now()
          this.#isUsed = false
          return this.#connections.query(name, target, text, this.#usedAt)
        },
      }
    }

    const own = () => {
      if (target.isInRefuge) throw new Error('the database is being dropped or copied')
      return target.own
    }

    return {
      resetConnections,
      queryMany: async (...rest) => own().queryMany(...rest),
      queryBehindMonitor: async (...query) => own().queryBehindMonitor(...query),
      onMonitor: async work => own().onMonitor(work),
    }
  }
}

/** Clients that connect for each request leave short gaps. */
const LINGER_MS = 2_000
/** By default, the proxy keeps this many connections for catalogs, and one more for each ten clients. */
export const LEAST_CATALOG_CONNECTIONS = 4

export class Catalogs {
  readonly main: DatabaseCatalog
  readonly mainName: string
  readonly connections: CatalogConnections
  readonly #others = new Map<string, DatabaseCatalog>()
  readonly #database: ProxyDatabase
  #clients = 0

  constructor(database: ProxyDatabase, driver: Driver, maxConnections: number | undefined) {
    const limit = () => maxConnections ?? LEAST_CATALOG_CONNECTIONS + Math.floor(this.#clients / 10)
    this.#database = database
    this.mainName = destinationOf(database.nodes[0]!.spec.clientConfig, driver).database ?? ''
    this.connections = new CatalogConnections(database, driver, limit)
    this.main = new DatabaseCatalog(database, this.connections, undefined)
  }

  /** Call {@link leave} when the client has gone. */
  enter(name: string): DatabaseCatalog {
    this.#clients++
    if (name === this.mainName) return this.main
    const catalog = this.#others.getOrInsertComputed(name, () => new DatabaseCatalog(this.#database, this.connections, name))
    catalog.clients++
    return catalog
  }

  leave(name: string): void {
    this.#clients--
    const catalog = this.#others.get(name)
    if (catalog !== undefined) this.#database.clock.setTimer(() => --catalog.clients > 0 || this.#close(name), LINGER_MS)
  }

  close(): void {
    this.main.classifier.stop()
    for (const name of this.#others.keys()) this.#close(name)
  }

  #close(name: string): void {
    this.#others.get(name)?.classifier.stop()
    this.#others.delete(name)
    this.connections.close(name)
  }
}
