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
import type { Verdict } from '../position/failover-verdict.js'
import type { TokenRejection } from '../token/layout.js'
import type { Outcome } from './outcome.js'

/** Part of every event: the name of the database, as given by `name` in its configuration. */
interface About {
  readonly db: string
}

/** The name and content of each event. */
export interface Events {
  /** A read was served. Published once for each read. */
  'tidemark:read': About & Outcome
  /** A read failed: no rung of its ladder could serve it, no primary was available, or the error reports a lost write. */
  'tidemark:refused': About & { readonly code: string; readonly wait?: Outcome['wait']; readonly waitedMs: number }
  /** A node could not serve a read, and the read went on to another node or to the next rung. */
  'tidemark:reroute': About & { readonly node: string; readonly reason: RerouteReason; readonly cause?: unknown }
  /**
   * A write was committed, or may have been. `position` is `undefined` when it is not known, because an answer was
   * lost. Then the session's next read goes to the primary.
   */
  'tidemark:write': About & { readonly node: string; readonly position: string | undefined }
  /** A node became usable, or unusable for the given reason. */
  'tidemark:node': About & { readonly node: string; readonly usable: boolean; readonly reason?: string; readonly cause?: unknown }
  /**
   * A node has become the primary. `previous` is the primary before it. That may be the same node, after a time
   * without a primary.
   */
  'tidemark:primary': About & { readonly node: string; readonly previous: string | undefined; readonly lineage: string }
  /**
   * A server was promoted although the primary went on working. Tidemark sends neither reads nor writes to the
   * promoted server.
   */
  'tidemark:stray': About & { readonly node: string; readonly primary: string; readonly lineage: string }
  /** A request begins or ends its wait for the next primary (`failoverWaitMs`). */
  'tidemark:failover-wait': About & { readonly state: FailoverWaitState; readonly waitedMs: number }
  /** Tokens were issued or accepted. `merged` counts the accepted tokens beyond the first one of a request. */
  'tidemark:token': About & { readonly issued: number; readonly accepted: number; readonly merged: number }
  /** A token was refused. The request continues as if it had brought no token. */
  'tidemark:token-rejected': About & { readonly reason: TokenRejection }
  /**
   * A request has shown a mistake in the application's use of sessions. The log names the route.
   *
   * - `token-not-returned`: a client drops new tokens, so it may miss its writes
   * - `no-token`: a client with credentials drops all tokens, so each of its requests asks the primary
   * - `no-user`: the middleware's option `user` never names anybody
   */
  'tidemark:request-problem': About & { readonly problem: 'token-not-returned' | 'no-token' | 'no-user' }
  /** A session's write may be lost: as far as is known, the cluster's present history does not include it. */
  'tidemark:possibly-lost': About & { readonly position: string; readonly verdict: Verdict; readonly lineage: string | undefined }
  /**
   * Tidemark has held back a write's acknowledgement until enough nodes had applied the write, as its write
   * policy asks. `reached` tells whether they did so in time. Commit wait has the policy `commit-wait`, and `lacking`
   * names the nodes that have cost the write the whole bound. `skipped` names the replicas that it did not wait for.
   */
  'tidemark:acknowledged': About & {
    readonly policy: string
    readonly reached: boolean
    readonly waitedMs: number
    readonly lacking?: readonly string[]
    readonly skipped?: readonly string[]
  }
  /** A quorum read has asked `size` nodes for their positions. */
  'tidemark:quorum': About & { readonly size: number }
  /**
   * The result of a look-up in a cache. `fenced` is the shared cache; `session` holds each user's own recent values.
   *
   * - `refused`: the entry was older than what the session must see
   * - `bypassed`: the cache was not used, because no entry could have served, or because a replica already had the
   *   user's value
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
  /** A problem that an operator should fix. */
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
  /** The read missed the canary's own write although its outcome guaranteed to show it. */
  readonly violated: boolean
  /** How long after its acknowledgement the write was readable on the replica that `path` names. Milliseconds. */
  readonly lagMs?: number
  /** Milliseconds until the answer or the failure. */
  readonly waitedMs: number
  /** The reason for the failure, in words. `undefined` when the canary got an answer. */
  readonly failed?: string
}

/** Why a node could not serve a read. */
export type RerouteReason =
  | 'new-incarnation'
  | 'not-caught-up'
  | 'unreachable'
  | 'busy'
  | 'recovery-conflict'
  | 'needs-primary'
  | 'time-out'

/** Holds each channel for good. Bun 1.3 collects a channel that has only subscribers, and they hear nothing more. */
const channels = new Map<keyof Events, ReturnType<typeof channel>>()

function channelOf(name: keyof Events): ReturnType<typeof channel> {
  const known = channels.get(name)
  if (known !== undefined) return known
  const created = channel(name)
  channels.set(name, created)
  return created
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
