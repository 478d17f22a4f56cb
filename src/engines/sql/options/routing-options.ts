/** The options of `db.withOptions()`, and which of them are safe for work that outlives its function. */
import type { Ladder } from '../../../core/routing/ladder.ts'
import type { WritePolicy } from '../../../core/seam/write-policy.ts'
import { LADDER, oneOf, SCOPE, WRITE_POLICY } from '../../../core/support/kinds.ts'
import type { Kinds } from '../../../core/support/options.ts'
import { COMMITTED, writeQuorumOf } from '../../../modes/strategies/policy-terms.ts'
import type { QueryOptions } from './query-options.ts'

/** The options of `db.withOptions()`. An option that is `undefined` keeps the value of an enclosing call, or the session's. */
export interface RoutingOptions extends Pick<QueryOptions, 'scope' | 'ladder' | 'writePolicy'> {
  /**
   * With `latest`, reads see every commit that was acknowledged before they began. With `eventual`, any healthy replica serves
   * them, even if it lacks the session's own writes. With `read-your-writes`, reads and transactions are routed as in a GET,
   * even in a POST or inside `eventual`, so do not write back what they return. That value never weakens `latest`, monotonic
   * reads, commit wait or a read outside a session. Default: the session's guarantee.
   */
  readonly guarantee?: 'latest' | 'read-your-writes' | 'eventual' | undefined
}

export const ROUTING_OPTIONS: Kinds<RoutingOptions> = {
  scope: SCOPE,
  ladder: LADDER,
  writePolicy: WRITE_POLICY,
  guarantee: oneOf('latest', 'read-your-writes', 'eventual'),
}

/** What a session's statements get without options. */
export interface Defaults {
  readonly ladder: Ladder
  readonly writePolicy: WritePolicy
  readonly nodeCount: number
}

export function override(outer: RoutingOptions | undefined, inner: RoutingOptions): RoutingOptions {
  return {
    scope: inner.scope ?? outer?.scope,
    ladder: inner.ladder ?? outer?.ladder,
    writePolicy: inner.writePolicy ?? outer?.writePolicy,
    guarantee: inner.guarantee ?? outer?.guarantee,
  }
}

/** Keeps only the options that are certain to give a statement at least what `defaults` would. A scope never does. */
export function withoutWeakening({ guarantee, ladder, writePolicy }: RoutingOptions, defaults: Defaults): RoutingOptions {
  return {
    guarantee: guarantee === 'latest' ? guarantee : undefined,
    ladder: ladder && isStricterLadder(ladder, defaults) ? ladder : undefined,
    writePolicy: writePolicy && isStricterPolicy(writePolicy, defaults) ? writePolicy : undefined,
  }
}

function isStricterLadder(ladder: Ladder, defaults: Defaults): boolean {
  const allowsStale = (rungs: Ladder) => rungs.some(({ fenced }) => !fenced)
  const isPrimaryOnly = ladder.every(({ name }) => name === 'primary')
  return isPrimaryOnly || (allowsStale(defaults.ladder) && !allowsStale(ladder))
}

/** Two policies may wait for different servers, so only one that waits for all of them is certain to include the other. */
function isStricterPolicy(policy: WritePolicy, { writePolicy: usual, nodeCount }: Defaults): boolean {
  if (policy === COMMITTED) return false
  return usual === COMMITTED || (writeQuorumOf(policy, nodeCount) === nodeCount && policy.onTimeout === 'error')
}
