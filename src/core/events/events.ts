/**
 * The events that Tidemark publishes on Node's `diagnostics_channel`.
 *
 * An event that nobody has subscribed to costs nothing. An error in a subscriber cannot make a query fail.
 *
 * ```ts
 * import { subscribe } from 'node:diagnostics_channel'
 * subscribe('tidemark:read', outcome => console.log(outcome))
 * ```
 *
 * **Read in this order:** this file, `outcome.ts`, `stats.ts`, `operator-log.ts`.
 */
import { channel } from 'node:diagnostics_channel'
import type { Verdict } from '../position/failover-verdict.ts'
import type { FailoverLoss } from './failover-loss.ts'
import type { Outcome } from './outcome.ts'

/** Part of every event: the name of the database, as given by `name` in its configuration. */
interface About {
  readonly db: string
}

/** Why a token was rejected. */
export type TokenRejection =
  'malformed' | 'oversized' | 'unsupported-version' | 'unknown-key' | 'bad-signature' | 'other-user' | 'from-the-future'

/** The name and payload of each event. */
export interface Events {
  /** A read was served. Published once for each read. */
  'tidemark:read': About & Outcome
  /** A server answered a read, `durationMs` after it was sent. `reason` is set for the primary. See `Stats.reads.timeMs`. */
  'tidemark:read-time': About & { readonly reason: Outcome['reason']; readonly durationMs: number }
  /** A read failed because no rung of its ladder could serve it, no primary was available, or a write was lost. */
  'tidemark:refused': About & { readonly code: string; readonly wait?: Outcome['wait']; readonly waitedMs: number }
  /** A server could not serve a read, which moved on to another server or to the next rung. */
  'tidemark:reroute': About & { readonly node: string; readonly reason: RerouteReason; readonly cause?: unknown }
  /**
   * A write was committed, or may have been. `position` is `undefined` if the server's response was lost, in which case the
   * session's next read goes to the primary.
   */
  'tidemark:write': About & { readonly node: string; readonly position: string | undefined }
  /** A server became usable, or became unusable for the given reason. */
  'tidemark:node': About & { readonly node: string; readonly usable: boolean; readonly reason?: string; readonly cause?: unknown }
  /** A server became the primary. `previous` is the former primary, whose name is the same after an outage, or if its address has moved. */
  'tidemark:primary': About & { readonly node: string; readonly previous: string | undefined; readonly lineage: string }
  /** A server was promoted while the primary kept running (split brain). Tidemark sends it neither reads nor writes. */
  'tidemark:stray': About & { readonly node: string; readonly primary: string; readonly lineage: string }
  /** A failover or a restore may have lost commits. Published once for each, in every mode. */
  'tidemark:failover-loss': About & FailoverLoss
  /** A request started or stopped waiting for a new primary (`failoverWaitMs`). */
  'tidemark:failover-wait': About & { readonly state: FailoverWaitState; readonly waitedMs: number }
  /** Tokens were issued or accepted. `merged` counts the accepted tokens beyond the first one of a request. */
  'tidemark:token': About & { readonly issued: number; readonly accepted: number; readonly merged: number }
  /** A token was rejected. The request continues as if it had no token. */
  'tidemark:token-rejected': About & { readonly reason: TokenRejection }
  /**
   * A request revealed a mistake in how the application uses sessions. The log names the route.
   *
   * - `token-not-returned`: a client drops new tokens, so it may miss its writes
   * - `no-token`: a client with credentials drops all tokens, so each of its requests queries the primary
   * - `no-user`: the middleware's `user` option never returns a user
   */
  'tidemark:request-problem': About & { readonly problem: 'token-not-returned' | 'no-token' | 'no-user' }
  /** A session's write may have been lost, because the current timeline is not known to include it. */
  'tidemark:possibly-lost': About & { readonly position: string; readonly verdict: Verdict; readonly lineage: string | undefined }
  /**
   * A write was acknowledged after waiting for its write policy, or for commit wait. `reached` is whether enough servers
   * applied it in time. With the policy `commit-wait`, `lacking` lists the servers that delayed the write for all of
   * `commitWaitMs`, and `skipped` lists the replicas that it did not wait for.
   */
  'tidemark:acknowledged': About & {
    readonly policy: string
    readonly reached: boolean
    readonly waitedMs: number
    readonly lacking?: readonly string[]
    readonly skipped?: readonly string[]
  }
  /** A quorum read queried the positions of `size` servers. */
  'tidemark:quorum': About & { readonly size: number }
  /**
   * A value was looked up in a cache. `fenced` is the shared cache, and `session` holds each user's own recent values.
   *
   * - `refused`: the entry was too stale for the session
   * - `bypassed`: the cache was not used, because no entry could have been fresh enough, or a replica already had the user's
   *   value
   */
  'tidemark:cache': About & {
    readonly cache: 'fenced' | 'session'
    readonly result: 'hit' | 'miss' | 'refused' | 'failed' | 'bypassed'
  }
  /** The canary, a built-in test, wrote a row and read it back, or failed to do so. */
  'tidemark:canary': About & CanaryResult
  /** An objective of `errorBudget()` in `tidemark/observe` is missed, or is met again. */
  'tidemark:alert': About & {
    readonly name: string
    readonly state: 'firing' | 'resolved'
    readonly severity: 'page' | 'ticket'
    readonly message: string
  }
  /** Tidemark logged a problem that an operator should fix. */
  'tidemark:warning': About & { readonly message: string; readonly cause?: unknown }
}

/**
 * A wait begins with `waiting`. It ends with `resumed`, `timed-out`, or `cancelled` by a signal or `close()`. `refused`: the
 * request did not wait, because the budget was spent or too many others were waiting.
 */
export type FailoverWaitState = 'waiting' | 'resumed' | 'timed-out' | 'cancelled' | 'refused'

/** One run of the canary, a built-in test that writes a row and reads it back. */
export interface CanaryResult {
  /**
   * How the canary read the row:
   *
   * - `ladder`: like any read of this database
   * - `primary`: from the primary
   * - `replica <name>`: from that replica only
   * - `write`: not at all, because the write failed
   */
  readonly path: string
  /** Whether the read missed the canary's own write, although its outcome claimed the guarantee. */
  readonly violated: boolean
  /** The time from the write's acknowledgement until it was readable on the replica in `path`, in milliseconds. */
  readonly lagMs?: number
  /** The time until the response or the failure, in milliseconds. */
  readonly waitedMs: number
  /** The error message, or `undefined` if the canary got a response. */
  readonly failed?: string
}

/** Why a server could not serve a read. */
export type RerouteReason =
  'new-incarnation' | 'not-caught-up' | 'unreachable' | 'busy' | 'recovery-conflict' | 'needs-primary' | 'time-out'

/** Holds each channel for good. Bun 1.3 collects a channel that has only subscribers, and they hear nothing more. */
const channels = new Map<keyof Events, ReturnType<typeof channel>>()

function channelOf(name: keyof Events): ReturnType<typeof channel> {
  return channels.getOrInsertComputed(name, channel)
}

/** Publishes an event. `message` is called only when somebody has subscribed. */
export function publish<K extends keyof Events>(name: K, message: () => Events[K]): void {
  const target = channelOf(name)
  if (target.hasSubscribers) target.publish(message())
}

/** Functions to be called for the events of one database. */
export type Listeners = { readonly [K in keyof Events]?: (message: Events[K]) => void }

/** Subscribes to the events of the database with this name. Call the returned function to unsubscribe. */
export function listen(db: string, listeners: Listeners): () => void {
  const added = Object.entries(listeners).map(([name, listener]) => {
    const own = (message: unknown) => {
      if ((message as About).db === db) (listener as (message: unknown) => void)(message)
    }
    const target = channelOf(name as keyof Events)
    target.subscribe(own)
    return [target, own] as const
  })
  return () => {
    for (const [target, own] of added) target.unsubscribe(own)
  }
}

/** The name of a database whose configuration gives no name. */
export const DEFAULT_NAME = 'default'
