/** The public names of `tidemark/postgres`. */
export type { AuthorityStatus } from '../../core/cluster/authority.js'
export { NoPrimaryError, OutcomeUnknownError } from '../../core/execution/errors.js'
export type { RoutingOptions } from '../sql/options/routing-options.js'
export type { QueryOptions, TransactionOptions } from '../sql/options/session-options.js'
export { RolledBackError } from '../sql/session.js'
export { NeedsPrimaryError } from '../sql/statement/needs-primary-error.js'
export type { Canary, CanaryOptions } from '../sql/tables/canary.js'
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
export type { RoutedPool } from './pool/routed-pool.js'
export type { PostgresSession, Transaction } from './public-session.js'
export type { Background, Eventual } from './public-types.js'
export type { NodeStatus } from './server/status.js'
export {
  type PostgresTokenStoreFactory,
  type PostgresTokenStoreOptions,
  type PrimaryQuery,
  postgresTokenStore,
} from './tables/postgres-token-store.js'
export { Tidemark, tidemark } from './tidemark.js'
