/**
 * The entry point `tidemark/engine`, for authors of engines, which connect Tidemark to another kind of database. An engine
 * implements `Engine`, `EngineNode` and `Lease`. It uses `Database` and `Executor`.
 */
import type { Scope as AnyScope } from './core/execution/execution-context.js'

export type { Authority, AuthorityStatus, ChosenServer } from './core/cluster/authority.js'
export type { Cluster } from './core/cluster/cluster.js'
export { Database } from './core/database/database.js'
export { DATABASE_DEFAULTS, DATABASE_OPTIONS, type DatabaseConfig } from './core/database/database-config.js'
export type { BeginOptions, Executor } from './core/database/executor.js'
export type { NodeStatus } from './core/database/node-status.js'
export type { RerouteReason } from './core/events/events.js'
export type { Logger } from './core/events/operator-log.js'
export type {
  Engine,
  EngineNode,
  LatestAnswer,
  Lease,
  LogAnswer,
  LogRequest,
  NodeSpec,
  OlderEpoch,
} from './core/execution/engine.js'
export { NoPrimaryError, OutcomeUnknownError } from './core/execution/errors.js'
export type { NodeLease, ReadScope } from './core/execution/execution-context.js'
export type { LogPart, LogRecord } from './core/execution/log-part.js'
export type { Node, NodeConfig } from './core/node/node.js'
export { lineageIn, writesOf } from './core/position/executed.js'
export {
  ClockDriftError,
  CounterOverflowError,
  type HlcOptions,
  HybridLogicalClock,
  packStamp,
  unpackStamp,
} from './core/position/hybrid-logical-clock.js'
export { Position } from './core/position/position.js'
export { type Executed, lineageOf, type Observation, type Role, type Vector } from './core/position/timeline.js'
export type { OwnValue } from './core/read/own-values.js'
export type { ReadAnswer, ReadForm } from './core/read/read-form.js'
export type { ReadOptions, RouteOptions } from './core/read/read-options.js'
export type { ReadAttempt, SendRead } from './core/read/reads.js'
export { Reroute } from './core/routing/reroute.js'
export type { WritePolicy } from './core/routing/write-policy.js'
export { Session, type SessionContext, type SessionOptions, type Tokens } from './core/session/session.js'
export type { Clock, Timer } from './core/support/clock.js'
export { systemClock } from './core/support/clock.js'
export { ConfigurationError, TidemarkError } from './core/support/errors.js'
export { checkOptions, type Kind, type Kinds } from './core/support/options.js'
export { type ScopeId, scopeIds } from './core/token/scope.js'
export type { Transaction } from './core/transaction/transaction.js'
export type {
  StatementFacts,
  Step,
  StepAnswer,
  StepOutcome,
  StepPlan,
  TransactionLink,
} from './core/transaction/transaction-steps.js'
export type { Sent } from './core/write/sent.js'
export type { SendWrite, WriteOptions, WritePlan } from './core/write/writes.js'

/**
 * Says for whom a statement runs: a session, no session on any replica (`eventual`), or no session on the `primary`. The
 * executor also takes `latest` and `commit-wait`: see {@link ReadScope}.
 */
export type Scope = Exclude<AnyScope, 'latest' | 'commit-wait'>
