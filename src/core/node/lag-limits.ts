/** The limits on replication lag. Routing, `status` and the log all take them from here. */

export interface LagLimits {
  /** A replica that is further behind serves only if no other one is better. */
  readonly maxLagMs: number
  /** A replica that is further behind is *stuck*. The primary then serves as far as it has room. */
  readonly stuckMs: number
}

export const LAG_DEFAULTS: LagLimits = Object.freeze({ maxLagMs: 10_000, stuckMs: 30_000 })

/** A rung's limits. The user's `maxLagMs` replaces both defaults. */
export function lagLimitsFor(maxLagMs: number | undefined): LagLimits {
  return maxLagMs === undefined ? LAG_DEFAULTS : { maxLagMs, stuckMs: maxLagMs }
}

/** A database's limits are those of the first rung that has any, because that rung chooses the replica. */
export function lagLimitsOf(ladder: readonly Partial<LagLimits>[]): LagLimits {
  return ladder.find((rung): rung is LagLimits => rung.stuckMs !== undefined) ?? LAG_DEFAULTS
}
