import type { TokenlessGuarantee } from '../../core/token/history.js'
import type { Catalogs } from './catalogs.js'
import type { Connector, ProxyDatabase } from './connector.js'

/** What all clients of a proxy share. */
export interface Context {
  readonly database: ProxyDatabase
  readonly connector: Connector
  readonly catalogs: Catalogs
  /** The guarantee of clients that choose none. */
  readonly guarantee: TokenlessGuarantee
  /** Whether a secret is configured, so that other processes can read this proxy's tokens. */
  readonly hasSecret: boolean
  readonly deferBegin: boolean
  readonly maxMessageBytes: number
  readonly waitForCatalog: boolean
}
