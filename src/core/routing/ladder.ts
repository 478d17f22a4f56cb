/**
 * A ladder is the list of rungs that a read tries in order.
 *
 * Each rung looks at the read and at the cluster (its `Situation`), and returns a step. It can name a node to serve
 * the read, wait, end the read with an error, or pass the read to the next rung. Rungs do not know each other, so
 * they work in any order. A rung only decides, as a pure function. The router carries the decision out.
 *
 * **Example.** With `[replica(), wait(), primary()]`, no replica has Ann's write yet. So `replica()` passes, `wait()` waits
 * 50 ms in vain, and `primary()` serves.
 *
 * **Read in this order:** `fence.ts`, this file, `fastest.ts`, which is the default's only rung, and `walk/router.ts`. The rungs of
 * other strategies are in `modes/strategies`, each in a file of its name.
 */

import type { Cluster } from '../cluster/cluster.ts'
import type { Target } from '../cluster/target.ts'
import type { Node } from '../node/node.ts'
import type { Position } from '../position/position.ts'
import type { TidemarkError } from '../support/errors.ts'
import type { Fence } from './fence.ts'

/** What a rung knows of a value that could answer the read without a server. */
export interface CachedValue {
  /** The value is correct as of this position. */
  readonly position: Position
  /** When the value was stored, on the router's monotonic clock. Milliseconds. */
  readonly storedAt: number
}

/** Everything that a rung may base its decision on. */
export interface Situation {
  readonly cluster: Cluster
  readonly fence: Fence
  /** The present time on the router's monotonic clock. Milliseconds. */
  readonly now: number
  /** Servers that have already failed this read. */
  readonly excluded: ReadonlySet<Node> | undefined
  /** How many reads of this router are on the primary now. */
  readonly fallbacksInFlight: number
  /** How many reads of the same caller (a user or an address) are on the primary now. */
  readonly ownInFlight: number
  /** Only the caller's own reads count against this read's slot: see `slots.ts`. */
  readonly queuesInPool?: boolean | undefined
  /** Reads already use as many of the primary's connections as they may. */
  readonly lacksConnection?: boolean | undefined
  /** This read has waited for a slot on the primary, and has got one. */
  readonly hasTurn?: boolean | undefined
  /** No rung has served the read. So the primary may serve it, even if it has not answered the monitor. */
  readonly isLastResort?: boolean | undefined
  /** This read has waited for a replica, but none caught up in time. */
  readonly hasWaited?: boolean | undefined
  /** With the guarantee `latest`: how long the read may wait for a replica, even if the primary would be quicker. */
  readonly allowedWaitMs?: () => number | undefined
  /** A replica refused the statement because it writes. So only the primary can run it. */
  readonly needsPrimary?: boolean | undefined
  /** The share of this router's last thousand or so reads that `sticky()` has sent to the primary. From 0 to 1. */
  readonly pinShare: number
  /**
   * The minimum number of servers, including the primary, that have applied a write when it is acknowledged. The database's
   * write policy determines this number.
   */
  readonly writeQuorum: () => number
  /** The user's own value from the session cache, if it is new enough for the fence. */
  readonly cached: CachedValue | undefined
  /** The replica that the read's session or client stays with. Another one may cost a position query and a wait. */
  readonly preferred?: Node | undefined
  /** A number that changes from read to read. It spreads reads over nodes that are otherwise equal. */
  readonly turn: number
}

/** A step: wait until some server satisfies the fence, for at most `budgetMs`. */
export interface Wait {
  readonly kind: 'wait'
  readonly budgetMs: number
  /** Which servers to wait for. Default: any replica. */
  readonly target?: Target
}

/**
 * A step: wait for a slot on the primary, for at most `budgetMs`. If a replica satisfies the fence first, it
 * serves the read.
 */
export interface Turn {
  readonly kind: 'turn'
  readonly maxInFlight: number
  readonly budgetMs: number
}

/** A step: the rung asks `size` of the candidates, and connects to one of them by itself (`read/own-connection.ts`). */
export interface Gather {
  readonly kind: 'gather'
  readonly candidates: readonly Node[]
  readonly size: number
  /** What the chosen server satisfies. It may be less than the read's fence. */
  readonly fence: Fence
}

/** A step: no replica is expected to catch up within the budget, so pass the read to the next rung without waiting. */
export interface Vain {
  readonly kind: 'vain'
}

/** A step: serve the situation's cached value. */
export interface Cached {
  readonly kind: 'cached'
}

/** A step: end the read with this error. */
export interface Refusal {
  readonly kind: 'refusal'
  readonly error: TidemarkError
}

/** A rung's decision. A `Node` serves the read, and `undefined` passes it to the next rung. */
export type Step = Node | Wait | Turn | Vain | Gather | Cached | Refusal | undefined

declare const IS_RUNG: unique symbol

/** One step of a routing strategy. Only Tidemark's functions make one, such as `replica()`, `wait()` and `primary()`. */
export interface Rung {
  /** The name in outcomes and metrics. */
  readonly name: string
  /** Whether each server that this rung chooses satisfies the fence. If not, the outcome's guarantee is `eventual`. */
  readonly fenced: boolean
  readonly [IS_RUNG]: true
}

/** The inside of a {@link Rung}. Both types describe one object, and only `Rung` is published. */
export interface RungRules extends Pick<Rung, 'name' | 'fenced'> {
  /** The rung serves only from the primary. */
  readonly fallback?: boolean
  /** The reads that this rung sends to the primary count towards the limit `maxShare` of `sticky()`. */
  readonly pins?: boolean
  /**
   * The rung combines several strategies, like `fastest`. Outcomes name the one that served the read: `replica`, `wait` or
   * `primary`.
   */
  readonly isAnyWay?: boolean
  /** A replica that is further behind than this serves only when all other replicas are, too. Milliseconds. */
  readonly maxLagMs?: number
  /** If the rung chooses a replica that is further behind than this, the primary serves as far as it has room. */
  readonly stuckMs?: number
  /** The user has not limited the rung's reads on the primary. The default limits fail no read. */
  readonly hasDefaultLimits?: boolean
  /** The user has limited how long a read waits for a slot. */
  readonly hasOwnTurnMs?: boolean
  /** The rung may serve a fence with `acceptsQuorum`. The outcome's guarantee is then `eventual`. */
  readonly standsInForPrimary?: boolean
  /** If the rung can never serve this fence: the reason, as a clause of the read's error. */
  whyNotFor?(fence: Fence): string | undefined
  /** Decides how to route one read. It must be fast and have no side effects. */
  step(situation: Situation): Step
}

export function defineRung(rules: RungRules): Rung {
  return rules as RungRules & Rung
}

export function rulesOf(rung: Rung): RungRules {
  return rung as RungRules & Rung
}

/** A routing strategy: the rungs that a read tries, in order. */
export type Ladder = readonly Rung[]
