/** The configuration that databases of every engine share. */

import type { Logger } from '../events/operator-log.js'
import type { LostWrites } from '../execution/errors.js'
import type { Ladder } from '../routing/ladder.js'
import { PRESETS, type PresetName } from '../routing/presets.js'
import type { SessionCacheLimits } from '../routing/session-cache.js'
import type { WritePolicy } from '../routing/write-policy.js'
import type { Clock } from '../support/clock.js'
import {
  CALLBACK,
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
} from '../support/kinds.js'
import { checkOptions, type Kinds } from '../support/options.js'
import { SECRET } from '../token/codec.js'
import type { Guarantee } from '../token/history.js'

/** Options of a database, whatever its engine. */
export interface DatabaseConfig {
  /**
   * Tells databases of one process apart, in events, metrics and `stats()`. Databases with the same name are counted
   * together. Default `default`.
   */
  readonly name?: string
  /**
   * Signs tokens. At least 16 bytes, and the same in all processes. A list allows rotation: the first secret signs, and
   * all are accepted. Default: a random secret, with a warning. With `NODE_ENV=production` there is no default. The
   * guarantees `latest` and `commit-wait` need no secret.
   */
  readonly secret?: string | readonly string[] | undefined
  /** The region of this process. Nodes in the same region are preferred. */
  readonly region?: string | undefined
  /** Chooses a `ladder` and a `writePolicy` by one word. The options of these names override it. Default `fastest`. */
  readonly preset?: PresetName
  /** How reads are served. Default: the ladder of the preset. */
  readonly ladder?: Ladder
  /** When a write counts as done. Default: as the preset says; with `fastest`, when the primary has committed it. */
  readonly writePolicy?: WritePolicy
  /**
   * What happens when a failover has lost a write of a session, or may have lost it. Default `reissue`.
   *
   * - `reissue`: the primary serves the session's next read. The read's outcome and an event tell of the loss. The next
   *   token does not contain the lost write.
   * - `error`: the next read rejects with `LostWriteError`, once.
   */
  readonly lostWrites?: LostWrites
  /**
   * How long requests wait for the next primary during a switchover or a restart, instead of failing. Only unsent statements
   * and unanswered reads wait; a write that may have run is never sent again. The time counts from the start of the outage,
   * for the whole process, so later requests fail at once. A connection timeout, a signal or `close()` ends a wait sooner.
   * Milliseconds, default 0. 10 000 suits most applications.
   */
  readonly failoverWaitMs?: number | undefined
  /** Limits the size of the session cache: users' own recent values, which a ladder with `sessionCache()` serves. */
  readonly sessionCache?: SessionCacheLimits
  /**
   * The guarantee of sessions that choose none. Default `read-your-writes`. `latest` and `commit-wait` also hold for
   * statements without a session, so replicas serve those, too.
   */
  readonly guarantee?: Guarantee
  /**
   * Limits commit wait: a write is acknowledged when every in-sync replica has it, or after this many milliseconds,
   * from 10 to 10 000. Reads use the least value of all processes. Beside another `guarantee` it only makes the writes wait.
   * Default 100 with the guarantee `commit-wait`; otherwise writes do not wait.
   */
  readonly commitWaitMs?: number | undefined
  /**
   * `false` sends every read to the primary, whatever its guarantee or ladder. Reads that a replica could have served have
   * the reason `replicas-off`. Commit wait then waits only for replicas that other processes read from. Default true.
   */
  readonly useReplicas?: boolean | undefined
  /**
   * A read with the guarantee `latest` waits only for commits to the tables that it reads. So a replica that lags still
   * serves reads of quiet tables. Tidemark learns the tables of each commit from the primary's log. On PostgreSQL that
   * needs version 15, and the privilege that `npx --no tidemark grants --tables` prints. Default false.
   */
  readonly latestByTable?: boolean
  /** How long a read waits for the token store at most. Milliseconds, default 100. */
  readonly storeTimeoutMs?: number
  /** The pause between two polls of a server's position, while no read waits. Milliseconds, default 500. */
  readonly pollIntervalMs?: number
  /**
   * How long a server may take to answer a poll (the query for its position). A server that takes longer is not used
   * until it answers again. An `authority` has five times as long. Milliseconds, default 1 000. Servers of other
   * `regions` have at least 4 000.
   */
  readonly pollTimeoutMs?: number
  /**
   * How long this process goes on polling the servers after the last request. Then it stops, and closes its own connections. The
   * next request asks all servers first. Milliseconds. Default: a second less than the pool's idle time, from 1 000 to 15 000.
   */
  readonly idleAfterMs?: number
  /** At most this many reads wait for replication at once. Default 100 000. */
  readonly maxWaiting?: number
  /**
   * Slows down one client that floods this process to so many requests a second, while others use it, too. The further
   * requests wait, for half a second at most. Default `Infinity`: a flood only takes turns with the others.
   */
  readonly floodPerSecond?: number
  /**
   * Gets the log lines for an operator: `console`, pino, or any other object with `warn(message)` and, for good news,
   * `info(message)`. Default: warnings go to `process.emitWarning`, and good news nowhere. Errors in the logger are
   * ignored.
   */
  readonly logger?: Logger
  /** @deprecated Use `logger: { warn }`. This function gets each warning, as `logger.warn` does. */
  readonly onWarning?: (message: string) => void
  /** The source of time and timers; tests give a virtual one. Default: the system's. */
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
  preset: oneOf(...Object.keys(PRESETS)),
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
  onWarning: CALLBACK,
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
