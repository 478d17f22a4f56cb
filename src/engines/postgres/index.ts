/** The public names of `tidemark/postgres`. */
export type { AuthorityStatus } from '../../core/cluster/authority.js'
export { NoPrimaryError, OutcomeUnknownError } from '../../core/execution/errors.js'
export { CANARY_DEFAULTS, type Canary, type CanaryOptions } from '../sql/canary.js'
export { NeedsPrimaryError } from '../sql/needs-primary-error.js'
export { RolledBackError } from '../sql/session.js'
export type { QueryOptions, TransactionOptions } from '../sql/session-options.js'
export type { RoutingOptions } from '../sql/with-options/routing-options.js'
export { NoSessionError, type WritesWithoutSession } from '../sql/writes-without-session.js'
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
export type { RoutedPool } from './pool/routed-pool.js'
export { endOfLastRecord, formatLsn, parseLsn } from './server/lsn.js'
export type { NodeStatus } from './server/status.js'
export { PostgresSession, type Transaction } from './session.js'
export {
  type PostgresTokenStoreFactory,
  type PostgresTokenStoreOptions,
  type PrimaryQuery,
  postgresTokenStore,
} from './tables/postgres-token-store.js'
