/**
 * The seam between the core and the optional modes.
 *
 * Each statement has one mode, which is resolved where the statement enters. The core calls it at fixed places, so the order
 * that makes reads and writes safe is the same for all modes. The default (`latest/default-mode.ts`) needs only the required
 * members. `modes/modes.ts` adds the two `track` hooks to it, which return nothing unless an option calls for a tracker.
 *
 * A mode holds no decision: a session's guarantee and the option `useReplicas` may change between two calls.
 */

import type { Lease } from '../engine/engine.ts'
import type { Outcome } from '../events/outcome.ts'
import type { PrimaryUser } from '../execution/primary-access.ts'
import type { Fence } from '../routing/fence.ts'
import type { Ladder } from '../routing/ladder.ts'
import type { Requester } from '../walk/requester.ts'
import type { CachedResult } from './cached-result.ts'
import type { CommitTracker } from './commit-tracker.ts'
import type { Consequences } from './consequences.ts'
import type { ReadFacts, ReadNeeds } from './read-needs.ts'
import type { RouteOptions } from './read-options.ts'
import type { ReadTracker } from './read-tracker.ts'
import type { PlainWriteOptions } from './write-options.ts'

/** What a request is about to do. An `eventual-read` has opted out of every guarantee. */
export type Purpose = 'write' | 'read' | 'eventual-read'

export interface Mode extends PrimaryUser {
  /** Whether a request may start at once. It then skips {@link whenReady}, which would need a function for it. */
  isReady(purpose: Purpose): boolean
  /** Runs `work` as soon as the request may start. */
  whenReady<T>(purpose: Purpose, signal: AbortSignal | undefined, work: () => Promise<T>): Promise<T>

  /** What a read needs that begins now. */
  needs(read?: ReadFacts): ReadNeeds
  /** The read's ladder while replicas are on. */
  ladder(read: ModeRead): Ladder
  /** The position that a server must have reached to serve the read. Returns a promise only if a server must be asked first. */
  fence(read: ModeRead, ladder: Ladder): Fence | Promise<Fence>

  /** Stands around a whole read, to serve it from a cache or to run it again with lower needs. Default: it runs once. */
  wrapRead?<R>(read: ModeRead, run: RunRead<R>): Promise<R>
  /** `undefined`: the read depends on no earlier statement, and no later one depends on it. */
  trackRead?(read: ModeRead): ReadTracker | undefined
  /** For a single statement on the primary. `undefined`: nobody needs its position, or waits for it. */
  trackCommit?<R>(options: PlainWriteOptions, consequences: Consequences): CommitTracker<R> | undefined

  /** The fence of a read that goes to the primary without a ladder. Computing it may report a lost write. Default: none. */
  fenceOnPrimary?(signal: AbortSignal | undefined): Fence | Promise<Fence>
  /** Releases a connection to the primary and throws, if the request must wait again before it may use that server. */
  checkPrimary?(lease: Lease): void

  /** What the reads of one request share. Default: `RouteOptions.requester`. */
  readonly requester?: Requester
  /** Whether the statement belongs to an HTTP request that has not ended. Default false. */
  readonly isInRequest?: boolean
  /** Whether Tidemark itself has sent the statement, so that no event reports it. Default false. */
  readonly isQuiet?: boolean
  /** Whether even a read-only transaction runs on the primary. Default false. */
  readonly isPrimaryOnly?: boolean
  /** Whether each read must find out how new its rows are. Default false. */
  readonly boundsEveryRead?: boolean
  /** Whether a read that needs the primary only for a `Fence.floor` stops waiting for a silent one. Default false. */
  readonly dropsFloorOnSilence?: boolean
}

/** A read as its mode sees it. */
export interface ModeRead {
  readonly mode: Mode
  /** A mode may lower them before it runs the read again. */
  needs: ReadNeeds
  readonly options: RouteOptions
  /** The read only chooses the connection of a transaction, which judges its own reads. */
  readonly isTransaction?: boolean
  /** Set when the read has been served. */
  outcome?: Outcome
}

/** Routes and sends a read. A rung may serve `cached` instead. */
export type RunRead<R> = (cached?: CachedResult<R>) => Promise<R>
