import type { Catalogs } from './catalogs.js'
import type { Connector, ProxyDatabase } from './connector.js'

/** What all clients of a proxy share. */
export interface Context {
  readonly database: ProxyDatabase
  readonly connector: Connector
  readonly catalogs: Catalogs
  readonly deferBegin: boolean
  readonly maxMessageBytes: number
  readonly waitForCatalog: boolean
}
