/** The state of one read on its way down the ladder. */

import type { Outcome } from '../events/outcome.ts'
import type { Precaution, PrimaryReason } from '../events/primary-reason.ts'
import type { Caller, Leave } from '../fairness/fair-queue.ts'
import type { Share } from '../fairness/pool-shares.ts'
import type { Node } from '../node/node.ts'
import type { StatementKey } from '../node/read-times.ts'
import type { Guarantee } from '../position/guarantee.ts'
import type { Fence } from '../routing/fence.ts'
import type { CachedValue, Ladder, Rung } from '../routing/ladder.ts'
import type { ReadCost } from '../routing/read-cost.ts'
import type { Requester } from './requester.ts'

/** How often one read may move on to another node after a failure, or be woken in vain. This bounds the work of one read. */
export const MAX_REROUTES = 8

export interface RequestOrder {
  allows(node: Node, raise: Raise | undefined): boolean
}

/** How the order of an HTTP request has raised a read's fence. */
export interface Raise {
  /** The `Ceiling` that the fence includes now. Only its identity matters. */
  readonly ceiling: object
  /** The read's own fence, which is enough while the primary is down. */
  readonly withoutPrimary: Fence
  /** The order is the read pool's, which lasts as long as the replica stays behind. */
  readonly isLasting?: boolean | undefined
}

export type FenceChange = Pick<ReadRequest, 'fence' | 'raise' | 'cached'>

/** Finds the fence with which a read starts its ladder again. It may wait, so the read gives up its destination first. */
export type Restart = () => Promise<FenceChange>

/** A read as the router sees it. */
export interface ReadRequest {
  readonly fence: Fence
  /** Set while the fence is higher than the read's own. */
  readonly raise?: Raise | undefined
  readonly ladder: Ladder
  /** The guarantee that the session asked for. `undefined` when it asked for none. */
  readonly guarantee: Guarantee | undefined
  readonly signal?: AbortSignal | undefined
  /** On whose behalf the read runs, for sharing the primary's slots. All reads without a caller share one line. */
  readonly by?: { readonly caller?: Caller } | undefined
  /** The application's pool that has sent the read. */
  readonly share?: Share | undefined
  /** Why the fence is higher than the session's tokens. */
  readonly precaution?: Precaution | undefined
  /** Names the replica that the read's caller stays with. A tracker sets it before the first rung. */
  prefers?: { readonly replica: Node | undefined } | undefined
  /** The option `on`, or else the statement's hint (`replicas-only.ts`). */
  readonly on?: 'primary' | 'replica' | undefined
  readonly requester?: Requester | undefined
  /** Says which servers are known to have all that the read's HTTP request has seen. Set like `prefers`. */
  order?: RequestOrder | undefined
  /** The application may pause the read between its rows. */
  readonly isStream?: boolean | undefined
  /** Set if the read is timed. */
  readonly statement?: StatementKey | undefined
  /** What the statement's earlier runs have taken. */
  readonly cost?: ReadCost | undefined
  /** Publish no event for this read. See `Session.quiet`. */
  readonly quiet?: boolean | undefined
  /** The read may start over after a `NotServedError`. If it does not, its caller publishes the refusal. */
  readonly mayRetry?: boolean | undefined
  /** The request only chooses the node of a transaction. Each read in it is counted when it has run. */
  readonly isUncounted?: boolean | undefined
  /** The user's own value from the session cache, if it is new enough for the fence. */
  readonly cached?: CachedValue | undefined
}

/** Where a read stands on its ladder, and what has happened to it so far. */
export class Walk {
  request: ReadRequest
  /** The index of the current rung in the ladder. */
  index = 0
  /**
   * The router's number for this read. It spreads reads over nodes that are otherwise equal. `undefined` until
   * it is needed.
   */
  roundRobin: number | undefined
  /** How many nodes have failed or refused the read. */
  reroutes = 0
  /**
   * How often the read was woken, because a replica had caught up or the primary had room. That may be untrue again
   * when the read gets there, so it may wait once more. A limit on this number ends such a loop.
   */
  wakes = 0
  waitedMs = 0
  /** How long the read has waited for a slot on the primary, or for a failover. */
  slotWaitMs = 0
  /** When each rung's budget for waiting ends, by the kind of wait. */
  #deadlines: Readonly<Record<'wait' | 'turn', Map<Rung, number>>> | undefined
  /** Gives back the read's slot on the primary. `undefined` while the read has none. */
  slot: Leave | undefined
  /** Nodes that have failed or refused the read. */
  excluded: Set<Node> | undefined
  /** Keeps the read from servers that it may have crashed, whatever else readmits them. */
  lost: { readonly allowsPrimary: boolean; allowsReplica(node: Node): boolean } | undefined
  /** The last node that the read has gone to as the primary. */
  triedPrimary: Node | undefined
  /** A replica refused the statement because it writes. */
  needsPrimary = false
  /** The read follows its request to the primary, and may return to a replica if it is not served (`moves.ts`). */
  isFollowing = false
  /** The read has reached the end of its ladder, and tries the rungs for the primary again (`primary.ts`). */
  isLastResort = false
  /** See `Reroute.why`. */
  whyRungFailed: string | undefined
  /** Why the last node that was tried did not serve. */
  primaryReason: PrimaryReason | undefined
  /** The rung whose wait for a replica succeeded. */
  servedByWait: Rung | undefined
  wait: Outcome['wait']
  lastCause: unknown
  /** Why {@link triedPrimary} has failed the read. */
  primaryCause: unknown
  /** How far the server is behind to which a balanced address has led this read. */
  serverBehindMs: number | undefined
  constructor(request: ReadRequest) {
    this.request = request
  }
  /**
   * When the rung's budget for this kind of wait ends, on the router's clock. The first call sets it to
   * `first`. Later calls return the same time, so a read that comes back to the rung does not get a new budget.
   */
  deadlineOf(rung: Rung, kind: 'wait' | 'turn', first: number): number {
    this.#deadlines ??= { wait: new Map(), turn: new Map() }
    const deadline = this.#deadlines[kind].get(rung) ?? first
    this.#deadlines[kind].set(rung, deadline)
    return deadline
  }
  /** The only way to change the fence of a read that is not served yet. An earlier raise ends with the old fence. */
  restartWith(change: FenceChange): void {
    this.request = { ...this.request, raise: undefined, ...change }
    this.restartAt(0)
  }
  /**
   * Call it when a primary has served the read, although there seemed to be none: its poll was only late, or it has
   * come since. A primary has the floor unless a failover has lost it, so the outcome is judged as if it had never been dropped.
   */
  restoreFloor(): void {
    const { withFloor } = this.request.fence
    if (withFloor !== undefined) this.request = { ...this.request, fence: withFloor }
  }

  /** Puts the read back on an earlier rung. */
  restartAt(index: number): void {
    this.index = index
    this.isLastResort = false
  }
  /** A replica has caught up while the read waited at `rung`. */
  restartAfterWait(rung: Rung): void {
    this.wait = 'succeeded'
    this.servedByWait = rung
    this.restartAt(0)
  }
  /** Puts the read on the rung that has a free slot on the primary. */
  moveTo(rung: Rung, reason: PrimaryReason): void {
    this.restartAt(this.request.ladder.indexOf(rung))
    this.primaryReason = reason
  }
  /** The age of the oldest write that this read would miss on `node`. */
  behindMsOn({ balanced, servers }: Node): number {
    return (balanced ? this.serverBehindMs : undefined) ?? servers.behindMs
  }
  /** What the wait for a slot has left of the user's time limit for a connection to `node`. `undefined`: all of it. */
  leftMsOn({ role, waitLimitMs }: Node): number | undefined {
    return role === 'primary' && waitLimitMs && this.slotWaitMs > 0 ? Math.max(1, waitLimitMs - this.slotWaitMs) : undefined
  }
  freeSlot(): void {
    this.slot?.()
    this.slot = undefined
  }
  exclude(node: Node): void {
    this.excluded ??= new Set()
    this.excluded.add(node)
  }
}
