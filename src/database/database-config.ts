/** The configuration that databases of every engine share. */

import type { Logger } from '../core/events/operator-log.ts'
import type { LostWrites } from '../core/execution/errors.ts'
import type { Guarantee } from '../core/position/guarantee.ts'
import type { Ladder } from '../core/routing/ladder.ts'
import type { WritePolicy } from '../core/seam/write-policy.ts'
import {
  CLOCK,
  FLAG,
  GUARANTEE,
  having,
  LADDER,
  MAX_TIMER_MS,
  NAME,
  number,
  object,
  oneOf,
  WRITE_POLICY,
} from '../core/support/kinds.ts'
import { checkOptions, type Kinds } from '../core/support/options.ts'
import type { Clock } from '../core/time/clock.ts'
import type { SessionCacheLimits } from '../modes/session-cache/session-cache.ts'
import { SECRET } from '../modes/sessions/token/codec.ts'
import { PRESET_NAMES, PRESETS, type PresetName } from './presets.ts'

/** Options of a database, whatever its engine. */
export interface DatabaseConfig {
  /**
   * Identifies this database in events, metrics and `stats()` when a process opens several. Databases with the same name
   * share their counters. Default `default`.
   */
  readonly name?: string
  /**
   * The key that signs tokens. It must be at least 16 bytes long, and the same in every process. To rotate it, pass a list:
   * the first secret signs, and all are accepted. Sessions require it when `NODE_ENV=production`, whereas the `latest` and
   * `commit-wait` guarantees never need it. With a secret and no `guarantee`, responses still carry tokens, for routes and
   * processes that use sessions. Default: a random secret, with a warning if sessions use it.
   */
  readonly secret?: string | readonly string[] | undefined
  /** The region that this process runs in. Reads prefer servers in the same region. */
  readonly region?: string | undefined
  /**
   * A named combination of `ladder` and `writePolicy`. Setting either option overrides that part of the preset.
   * Default `fastest`.
   */
  readonly preset?: PresetName
  /**
   * The routing strategy: the steps (*rungs*) that each read tries in order, such as `[replica(), wait(), primary()]`.
   * Default: the preset's.
   */
  readonly ladder?: Ladder
  /**
   * When a write is acknowledged. With the `fastest` preset, that is as soon as the primary has committed it. Default: the
   * preset's.
   */
  readonly writePolicy?: WritePolicy
  /**
   * How a session reports that a failover has lost, or may have lost, one of its writes. Default `reissue`.
   *
   * - `reissue`: the primary serves the session's next read, whose outcome reports the loss, as does an event. The next
   *   token no longer includes the lost write.
   * - `error`: the next read rejects with `LostWriteError`, once.
   */
  readonly lostWrites?: LostWrites
  /**
   * How long requests wait for a new primary during a switchover or restart instead of failing, in milliseconds. 10 000
   * suits most applications. Only unsent statements and unanswered reads wait, so a write that may have run is never
   * retried. The time is measured from the start of the outage for the whole process, and requests after that fail
   * immediately. A connection timeout, an abort signal or `close()` ends a wait earlier. Default 0.
   */
  readonly failoverWaitMs?: number | undefined
  /** The size limits of the session cache, which holds users' own recent values for a ladder with `sessionCache()`. */
  readonly sessionCache?: SessionCacheLimits
  /**
   * Which writes a read must see, unless its session chooses otherwise. `latest` and `commit-wait` also apply outside of
   * sessions, so replicas can serve those reads too. `regions` requires it. Default `latest`.
   */
  readonly guarantee?: Guarantee
  /**
   * The longest that commit wait delays a write until every in-sync replica has it, from 10 to 10 000 milliseconds. If
   * processes use different values, reads go by the smallest. With a guarantee other than `commit-wait`, writes still wait
   * and reads are unaffected. Default 100 with `commit-wait`; otherwise writes do not wait.
   */
  readonly commitWaitMs?: number | undefined
  /**
   * Set this to `false` for a dry run, or as an off switch. The primary then serves every read, and those that a replica
   * could have served are counted with the reason `replicas-off`. Commit wait waits only for replicas that other processes
   * read from. The logger's `info` receives the result after a minute of traffic, then hourly, and at `close()`. Default true.
   */
  readonly useReplicas?: boolean | undefined
  /**
   * Makes a `latest` read wait only for commits to the tables that it reads, so a lagging replica can still serve tables
   * that rarely change. Tidemark finds each commit's tables in the primary's WAL, which requires PostgreSQL 15 and a superuser's
   * `tidemark grants`. `true`: always. `false`: never. Default: while lag keeps reads on the primary and reading the WAL saves more
   * than it costs, but not with commit wait.
   */
  readonly latestByTable?: boolean | undefined
  /** The longest that a read waits for the token store, in milliseconds. Default 100. */
  readonly storeTimeoutMs?: number
  /** The interval between position queries to each server while no read is waiting, in milliseconds. Default 500. */
  readonly pollIntervalMs?: number
  /**
   * The timeout of a position query, in milliseconds. A server that exceeds it is not used until it responds again. An
   * `authority` gets five times as long, and servers in other `regions` get at least 4 000. Default 1 000.
   */
  readonly pollTimeoutMs?: number
  /**
   * How long after the last request this process stops polling the servers and closes its internal connections, in
   * milliseconds. The next request then queries all servers first. Default: one second less than the pool's idle timeout,
   * between 1 000 and 15 000.
   */
  readonly idleAfterMs?: number
  /** The maximum number of reads that can wait for replication at once. Default 100 000. */
  readonly maxWaiting?: number
  /**
   * Throttles a client that floods this process to this many requests per second, while other clients are active too. Its
   * excess requests wait for up to half a second. Without a limit, that client still has to share the primary fairly with
   * the others. Default `Infinity`.
   */
  readonly floodPerSecond?: number
  /**
   * Receives Tidemark's log messages: `console`, pino, or any object with `warn(message)` and, optionally, `info(message)`.
   * Errors thrown by the logger are ignored. A dry run's result goes to `info` or NestJS's `log`, but with `console` to the
   * standard error. Default: warnings and recoveries go to `process.emitWarning`, as `TidemarkWarning` and
   * `TidemarkRecovery`, and a dry run's result goes to the standard error.
   */
  readonly logger?: Logger
  /** The source of time and timers, which tests can replace with a virtual one. Default: the system clock. */
  readonly clock?: Clock
}

export const DATABASE_DEFAULTS = Object.freeze({
  storeTimeoutMs: 100,
  pollIntervalMs: 500,
  pollTimeoutMs: 1_000,
  idleAfterMs: 15_000,
  maxWaiting: 100_000,
  floodPerSecond: Number.POSITIVE_INFINITY,
})

/** Checks an option: a number above 0, and small enough for a timer. */
const BOUND = number({ above: 0, max: MAX_TIMER_MS })

/** With less, no replica could be asked in time. With more, one dead replica would stop the application. */
const COMMIT_WAIT_MS = number({ integer: true, min: 10, max: 10_000 })
const DEFAULT_COMMIT_WAIT_MS = 100

/** Option checks for engines: `checkOptions('myDatabase()', config, { ...DATABASE_OPTIONS, own: … })`. */
export const DATABASE_OPTIONS: Kinds<DatabaseConfig> = {
  name: NAME,
  secret: SECRET,
  region: NAME,
  preset: oneOf(...PRESET_NAMES),
  ladder: LADDER,
  writePolicy: WRITE_POLICY,
  lostWrites: oneOf('error', 'reissue'),
  failoverWaitMs: number({ min: 0, max: MAX_TIMER_MS }),
  sessionCache: object('an object of limits'),
  guarantee: GUARANTEE,
  commitWaitMs: COMMIT_WAIT_MS,
  useReplicas: FLAG,
  latestByTable: FLAG,
  storeTimeoutMs: BOUND,
  pollIntervalMs: BOUND,
  pollTimeoutMs: BOUND,
  idleAfterMs: BOUND,
  maxWaiting: BOUND,
  floodPerSecond: {
    expected: 'a number of at least 100, or Infinity',
    fits: value => typeof value === 'number' && value >= 100,
  },
  logger: having('an object with a warn method, such as console or pino', 'warn'),
  clock: CLOCK,
}

/** The bound of commit wait. `undefined`: writes do not wait. Throws `ConfigurationError` if it makes no sense. */
export function commitWaitMsOf({ guarantee, commitWaitMs }: DatabaseConfig): number | undefined {
  checkOptions('commit wait', { commitWaitMs }, { commitWaitMs: COMMIT_WAIT_MS })
  return commitWaitMs ?? (guarantee === 'commit-wait' ? DEFAULT_COMMIT_WAIT_MS : undefined)
}

/** The ladder and the write policy that a configuration chooses. */
export function strategyOf({ preset = 'fastest', ladder, writePolicy }: DatabaseConfig) {
  const chosen = PRESETS[preset]
  return { ladder: ladder ?? chosen.ladder, writePolicy: writePolicy ?? chosen.writePolicy }
}
