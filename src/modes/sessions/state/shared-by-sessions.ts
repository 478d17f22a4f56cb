import type { Guarantee } from '../../../core/position/guarantee.ts'
import type { Position } from '../../../core/position/position.ts'
import type { Clock } from '../../../core/time/clock.ts'
import type { PositionAfter } from '../floors/timed-floor.ts'
import type { IgnoredTokens } from '../notices/ignored-tokens.ts'
import type { SharedWrites } from '../store/shared-writes.ts'
import type { StoredPositions } from '../store/stored-positions.ts'
import type { TokenCodec } from '../token/codec.ts'

/** What all sessions of one database share. `S`: the class of the sessions. */
export interface SharedBySessions<S> {
  /** The name of the database, in events. */
  readonly db?: string | undefined
  readonly codec: TokenCodec
  readonly clock: Clock
  /** The guarantee of sessions that name none. Default `read-your-writes`. */
  readonly guarantee?: Guarantee | undefined
  /** Whether the database's writes wait, so that a session may have the guarantee `commit-wait`. Default false. */
  readonly hasCommitWait?: boolean | undefined
  /** Although the guarantee is `latest`, other processes or routes may rely on the sessions' tokens. */
  readonly keepsTokens?: boolean | undefined
  readonly stored?: StoredPositions | undefined
  /** `undefined`: the token store has no positions of objects. */
  readonly sharedWrites?: SharedWrites | undefined
  /**
   * Whether a known position in the present primary's log includes everything that the session's reads must see.
   * Never rejects.
   */
  isCertain?(session: S): Promise<boolean>
  /**
   * Lowers a position to the part of the log that has survived a failover. Reads must still see that part. See `keptOf`
   * in `fence.ts`. Default: the position stays as it is. Never rejects.
   */
  keptOf?(position: Position): Promise<Position>
  /** A position that includes every commit that was acknowledged before this call. `undefined`: not known. Never rejects. */
  latestPosition?(): Promise<Position | undefined>
  /** Whether the primary is known to answer. An idle process does not know. Default true. */
  hasPrimary?(): boolean
  /** Whether every replica that can serve reads has `floor`, which stands for the time `before`. Default false. */
  isAppliedByAll?(floor: Position, before: number): boolean
  /** See `PrimarySamples.after`. Default: no position is known. */
  readonly positionAfter?: PositionAfter | undefined
  /**
   * Set if no secret is configured, because the guarantee `latest` needs none. To be called for a session that relies on
   * tokens after all. Warns, or throws `ConfigurationError`, as the start without a secret does otherwise.
   */
  readonly missSecret?: (() => void) | undefined
  /** Logs tokens that are ignored by a mistake of the program. */
  readonly ignoredTokens?: IgnoredTokens | undefined
  /** See `FrequentCommits.countRequest`. */
  countRequest?(session: S, hasWritten: boolean): void
  /** Tells the operator of a problem that any request may have again. Default: only the event `tidemark:warning`. */
  warn?(message: string): void
  /** Whether other regions take writes, too. Default false. */
  readonly hasRegions?: boolean | undefined
  /** The region of this process. */
  readonly region?: string | undefined
}
