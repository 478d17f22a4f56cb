/**
 * The entry point `tidemark/engine`, for authors of engines, which connect Tidemark to another kind of database. An engine
 * implements `Engine`, `EngineNode` and `Lease`. It uses `Database` and `Executor`, as `examples/memory-engine` shows.
 */

export type { Cluster } from './core/cluster/cluster.js'
export { DATABASE_OPTIONS, type DatabaseConfig } from './core/database/database-config.js'
export { Database } from './core/database/public-database.js'
export type { Executor, Scope } from './core/database/public-executor.js'
export type { RerouteReason } from './core/events/events.js'
export type { Engine, EngineNode, Lease, NodeSpec } from './core/execution/engine.js'
export type { Node, NodeConfig } from './core/node/node.js'
export {
  ClockDriftError,
  CounterOverflowError,
  type HlcOptions,
  HybridLogicalClock,
  packStamp,
  unpackStamp,
} from './core/position/hybrid-logical-clock.js'
export { Position } from './core/position/position.js'
export { lineageOf, type Observation } from './core/position/timeline.js'
export type { ReadAnswer, ReadForm } from './core/read/read-form.js'
export type { ReadOptions } from './core/read/read-options.js'
export { Session, type SessionContext } from './core/session/base-session.js'
export type { SessionOptions, Tokens } from './core/session/session.js'
export type { Clock, Timer } from './core/support/clock.js'
export { systemClock } from './core/support/clock.js'
export { checkOptions } from './core/support/options.js'
export type { Sent } from './core/write/sent.js'
export type { WritePlan } from './core/write/writes.js'
