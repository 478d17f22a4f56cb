/** The main entry point `tidemark`: the parts that do not depend on the kind of database. */
export { type CacheStore, type MemoryCacheStoreOptions, memoryCacheStore } from './core/cache/cache-store.js'
export {
  type CacheReadOptions,
  type FencedCache,
  type FencedCacheOptions,
  fencedCache,
} from './core/cache/fenced-cache.js'
export type { Audience } from './core/database/audience.js'
export type { CanaryResult, Events, FailoverWaitState, RerouteReason } from './core/events/events.js'
export type { FailoverLoss } from './core/events/failover-loss.js'
export type { HistogramSnapshot } from './core/events/histogram.js'
export type { Logger } from './core/events/operator-log.js'
export type { Outcome } from './core/events/outcome.js'
export type { PrimaryReason } from './core/events/primary-reason.js'
export type { FrequentWrite, PrimaryStatement } from './core/events/primary-statements.js'
export type { CanaryStats, Counts, Stats } from './core/events/stats.js'
export { LostWriteError, type LostWrites, NotArrivedError } from './core/execution/errors.js'
export type { Verdict } from './core/position/failover-verdict.js'
export { Position } from './core/position/position.js'
export { NotReadyError, notReady, stale } from './core/routing/degrade.js'
export { type FastestOptions, fastest } from './core/routing/fastest.js'
export type { Ladder, Rung } from './core/routing/ladder.js'
export { NotServedError } from './core/routing/not-served-error.js'
export type { PresetName } from './core/routing/presets.js'
export { primary } from './core/routing/primary.js'
export { type Quorum, type QuorumOptions, quorum } from './core/routing/quorum.js'
export { replica } from './core/routing/replica.js'
export { type SessionCacheOptions, sessionCache } from './core/routing/session-cache.js'
export { type StickyOptions, sticky } from './core/routing/sticky.js'
export { wait } from './core/routing/wait.js'
export {
  type AcknowledgeOptions,
  appliedOn,
  COMMITTED,
  NotAppliedError,
  type WritePolicy,
} from './core/routing/write-policy.js'
export type { Freshness } from './core/session/freshness.js'
export type { LastWrite } from './core/session/last-write.js'
export type { Session } from './core/session/public-session.js'
export type { SessionOptions } from './core/session/session-options.js'
export { type MemoryTokenStoreOptions, memoryTokenStore, type TokenStore } from './core/store/token-store.js'
export { ConfigurationError, MissingPeerError, TidemarkError } from './core/support/errors.js'
export type { ConsistencyToken } from './core/token/codec.js'
export type { Guarantee } from './core/token/history.js'
export type { TokenRejection } from './core/token/layout.js'
