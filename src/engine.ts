/**
 * The entry point `tidemark/engine`, for authors of engines, which connect Tidemark to another kind of database. An engine
 * implements `Engine`, `EngineNode` and `Lease`. It uses `Database` and `Executor`, as `examples/memory-engine` shows.
 */

export type { Cluster } from './core/cluster/cluster.ts'
export type { Engine, EngineNode, Lease, NodeSpec } from './core/engine/engine.ts'
export type { RerouteReason } from './core/events/events.ts'
export type { Node, NodeConfig } from './core/node/node.ts'
export {
  ClockDriftError,
  CounterOverflowError,
  type HlcOptions,
  HybridLogicalClock,
  packStamp,
  unpackStamp,
} from './core/position/hybrid-logical-clock.ts'
export { Position } from './core/position/position.ts'
export { lineageOf, type Observation } from './core/position/timeline.ts'
export type { ReadAnswer, ReadForm } from './core/seam/read-form.ts'
export type { Sent, WritePlan } from './core/seam/sent.ts'
export { checkOptions } from './core/support/options.ts'
export type { Clock, Timer } from './core/time/clock.ts'
export { systemClock } from './core/time/clock.ts'
export { DATABASE_OPTIONS, type DatabaseConfig } from './database/database-config.ts'
export { Database } from './database/public-database.ts'
export type { Executor, Scope } from './database/public-executor.ts'
export type { ReadOptions } from './modes/options.ts'
export { Session, type SessionContext } from './modes/sessions/session/base-session.ts'
export type { SessionOptions, Tokens } from './modes/sessions/session/session.ts'
