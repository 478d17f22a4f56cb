/** The main entry point `tidemark`: the parts that do not depend on the kind of database. */

export type { CanaryResult, Events, FailoverWaitState, RerouteReason, TokenRejection } from './core/events/events.ts'
export type { FailoverLoss } from './core/events/failover-loss.ts'
export type { HistogramSnapshot } from './core/events/histogram.ts'
export type { Logger } from './core/events/operator-log.ts'
export type { Outcome } from './core/events/outcome.ts'
export type { PrimaryReason } from './core/events/primary-reason.ts'
export type { FrequentWrite, PrimaryStatement } from './core/events/primary-statements.ts'
export type { CanaryStats, Counts, Stats } from './core/events/stats.ts'
export { LostWriteError, type LostWrites, NotArrivedError } from './core/execution/errors.ts'
export type { Verdict } from './core/position/failover-verdict.ts'
export type { Guarantee } from './core/position/guarantee.ts'
export { Position } from './core/position/position.ts'
export { NotReadyError, notReady, stale } from './core/routing/degrade.ts'
export { type FastestOptions, fastest } from './core/routing/fastest.ts'
export type { Ladder, Rung } from './core/routing/ladder.ts'
export { NotServedError } from './core/routing/not-served-error.ts'
export { primary } from './core/routing/primary.ts'
export { replica } from './core/routing/replica.ts'
export { type StickyOptions, sticky } from './core/routing/sticky.ts'
export { wait } from './core/routing/wait.ts'
export {
  type AcknowledgeOptions,
  appliedOn,
  COMMITTED,
  NotAppliedError,
  type WritePolicy,
} from './core/routing/write-policy.ts'
export { ConfigurationError, MissingPeerError, TidemarkError } from './core/support/errors.ts'
export type { PresetName } from './database/presets.ts'
export { type CacheStore, type MemoryCacheStoreOptions, memoryCacheStore } from './modes/caches/cache-store.ts'
export {
  type CacheReadOptions,
  type FencedCache,
  type FencedCacheOptions,
  fencedCache,
} from './modes/caches/fenced-cache.ts'
export { type SessionCacheOptions, sessionCache } from './modes/caches/session-cache.ts'
export { type Quorum, type QuorumOptions, quorum } from './modes/quorum/quorum.ts'
export type { Freshness } from './modes/sessions/session/freshness.ts'
export type { LastWrite } from './modes/sessions/session/last-write.ts'
export type { Session } from './modes/sessions/session/public-session.ts'
export type { SessionOptions } from './modes/sessions/session/session-options.ts'
export type { Audience } from './modes/sessions/store/audience.ts'
export { type MemoryTokenStoreOptions, memoryTokenStore, type TokenStore } from './modes/sessions/store/token-store.ts'
export type { ConsistencyToken } from './modes/sessions/token/codec.ts'
