/** The public names of `tidemark/postgres`. */
export type { AuthorityStatus } from '../../core/cluster/authority.ts'
export { NoPrimaryError, OutcomeUnknownError } from '../../core/execution/errors.ts'
export type { RoutingOptions } from '../sql/options/routing-options.ts'
export type { QueryOptions, TransactionOptions } from '../sql/options/session-options.ts'
export { RolledBackError } from '../sql/sessions/session.ts'
export { NoSessionError, type WritesWithoutSession } from '../sql/sessions/writes-without-session.ts'
export { NeedsPrimaryError } from '../sql/statement/needs-primary-error.ts'
export type { Canary, CanaryOptions } from '../sql/tables/canary.ts'
export type {
  AuthorityFunction,
  AuthorityOption,
  MonitorOptions,
  NodeAddress,
  NodeAddresses,
  NodeOptions,
  RegionOptions,
  TidemarkConfig,
} from './config.ts'
export type { RoutedPool } from './pool/routed-pool.ts'
export type { PostgresSession, Transaction } from './public-session.ts'
export type { Background, Eventual } from './public-types.ts'
export type { NodeStatus } from './server/status.ts'
export {
  type PostgresTokenStoreFactory,
  type PostgresTokenStoreOptions,
  type PrimaryQuery,
  postgresTokenStore,
} from './tables/postgres-token-store.ts'
export { Tidemark, tidemark } from './tidemark.ts'
