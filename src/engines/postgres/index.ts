/** The public names of `tidemark/postgres`. */
export type { AuthorityStatus } from '../../core/cluster/authority.js'
export { NoPrimaryError } from '../../core/execution/no-primary-error.js'
export { OutcomeUnknownError } from '../../core/execution/outcome-unknown-error.js'
export { CANARY_DEFAULTS, type Canary, type CanaryOptions } from './canary.js'
export type {
  AuthorityFunction,
  AuthorityOption,
  MonitorOptions,
  NodeAddress,
  NodeAddresses,
  NodeOptions,
  RegionOptions,
  TidemarkConfig,
} from './config.js'
export { type Background, type Eventual, Tidemark, tidemark } from './database.js'
export { NeedsPrimaryError } from './pool/needs-primary-error.js'
export type { RoutedPool } from './pool/routed-pool.js'
export { endOfLastRecord, formatLsn, parseLsn } from './server/lsn.js'
export type { NodeStatus } from './server/status.js'
export { PostgresSession, type QueryOptions, RolledBackError, type Transaction, type TransactionOptions } from './session.js'
export {
  type PostgresTokenStoreFactory,
  type PostgresTokenStoreOptions,
  type PrimaryQuery,
  postgresTokenStore,
} from './tables/postgres-token-store.js'
export { NoSessionError, type WritesWithoutSession } from './writes-without-session.js'
