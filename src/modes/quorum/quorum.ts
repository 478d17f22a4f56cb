/**
 * Quorums (Gifford, "Weighted Voting for Replicated Data", 1979).
 *
 * A write is acknowledged when w of n nodes have applied it. A read asks r nodes for their positions and reads
 * from the freshest. If w + r > n, any r nodes include at least one that has a given acknowledged write. All
 * nodes follow one log, so the freshest of the r nodes has every acknowledged write.
 *
 * **When n changes**, writes that were acknowledged before the change must stay readable.
 *
 * - A node leaves: it may take one copy of each write along. So w - 1 of the n - 1 remaining nodes have a
 *   write, and the new r must satisfy (w - 1) + r > n - 1.
 * - A node joins: it has none of the writes. The new r must satisfy w + r > n + 1.
 *
 * A change that breaks this is refused. Majorities always satisfy it when one node joins or leaves at a time.
 * So routers with the old and the new list of nodes can run side by side. Finish one change on all routers
 * before the next begins.
 *
 * **A quorum cannot notice** that a node lost writes that it had applied, for example when it was rebuilt from
 * an older copy. So the freshest node must satisfy the session's fence as well. If it does not, the next rung
 * is tried.
 *
 * **With `remoteApply`,** Tidemark still counts for itself, because the server may count standbys that are not in the list of nodes.
 *
 * **While the primary is down**, the replicas alone form the quorum (`quorum-position.ts`). It then also serves an uncertain
 * session, whose fence would be the primary's position. That user sees every write that a quorum has acknowledged. The outcome
 * still says `eventual`, because read-your-writes also covers a write that skipped the policy, outlasted its timeout or is in
 * doubt. The cause of the uncertainty does not matter, since a token does not record it: the token of a user whose first request
 * wrote looks like that of an in-doubt commit. `latest` accepts no weaker outcome, so it needs the primary.
 */

import type { Cluster } from '../../core/cluster/cluster.ts'
import { hasPosition } from '../../core/cluster/target.ts'
import type { Node } from '../../core/node/node.ts'
import { type Fence, NO_FENCE, splitPosition } from '../../core/routing/fence.ts'
import type { Ladder, Rung, RungRules, Step } from '../../core/routing/ladder.ts'
import type { WritePolicy } from '../../core/seam/write-policy.ts'
import { describeValue } from '../../core/support/describe-value.ts'
import { ConfigurationError } from '../../core/support/errors.ts'
import { FLAG } from '../../core/support/kinds.ts'
import { checkOptions, type Kinds, withDefaults } from '../../core/support/options.ts'
import {
  ACKNOWLEDGE_DEFAULTS,
  ACKNOWLEDGE_OPTIONS,
  type AcknowledgeOptions,
  type PolicyTerms,
  termsOf,
  writeQuorumOf,
} from '../strategies/policy-terms.ts'
import { whyNoQuorum } from './gather.ts'
import { QuorumStep } from './quorum-step.ts'

export interface QuorumOptions extends AcknowledgeOptions {
  /**
   * Allows a quorum that is too small to be safe (w + r <= n: w of n servers have applied a write when it is acknowledged,
   * and a read queries r servers). Then a read may miss acknowledged writes, and its outcome's guarantee is `eventual`.
   * Default false.
   */
  readonly allowPartial?: boolean
  /**
   * For writes: the server itself responds to COMMIT only when standbys have applied the transaction
   * (`synchronous_commit = remote_apply`). Then an acknowledged write survives a failover. Default false.
   *
   * The server waits for as many standbys as `synchronous_standby_names` specifies. Tidemark still checks that enough servers
   * have applied the write, and logs a warning if the primary waits for fewer than the quorum needs.
   */
  readonly remoteApply?: boolean
}

const OPTIONS: Kinds<QuorumOptions> = { ...ACKNOWLEDGE_OPTIONS, allowPartial: FLAG, remoteApply: FLAG }
const DEFAULTS: Required<QuorumOptions> = { ...ACKNOWLEDGE_DEFAULTS, allowPartial: false, remoteApply: false }

/** A quorum is both a rung for reads and a policy for writes. */
export interface Quorum extends Rung, WritePolicy {
  readonly allowPartial: boolean
  /** How many of `nodeCount` servers the quorum needs. */
  sizeOf(nodeCount: number): number
}

/**
 * A quorum of `size` servers, including the primary. Default: the majority of all servers.
 *
 * - As a rung, it queries the positions of that many servers and reads from the freshest.
 * - As a write policy, it acknowledges a write when that many servers have applied it.
 *
 * `timeoutMs` limits both. A read that the primary cannot take over may queue longer for a connection to a server that responds.
 */
export function quorum(size: number | 'majority' = 'majority', options: QuorumOptions = {}): Quorum {
  if (size !== 'majority' && !(Number.isInteger(size) && size >= 1)) {
    throw new ConfigurationError(`quorum(size) must be a whole number of at least 1, or 'majority', not ${describeValue(size)}`)
  }
  checkOptions('quorum()', options, OPTIONS)
  const { timeoutMs, onTimeout, allowPartial, remoteApply } = withDefaults(DEFAULTS, options)
  const sizeOf = (nodeCount: number) => (size === 'majority' ? Math.floor(nodeCount / 2) + 1 : size)
  const name = `quorum(${size})`
  const rules: RungRules & PolicyTerms & Pick<Quorum, 'allowPartial' | 'sizeOf'> = {
    name,
    fenced: !allowPartial,
    allowPartial,
    remoteApply,
    timeoutMs,
    onTimeout,
    sizeOf,
    acknowledgedBy: sizeOf,
    target: {
      key: name,
      reached(cluster, timeline, offset) {
        const having = cluster.nodes.filter(node => hasPosition(node, cluster, timeline, offset))
        return having.length >= sizeOf(cluster.nodes.length)
      },
    },
    check: cluster => checkSize(sizeOf(cluster.nodes.length), cluster),
    standsInForPrimary: true,
    whyNotFor: ({ kind, acceptsQuorum }) =>
      kind === 'primary' && !acceptsQuorum ? whyNoQuorum('it must also see commits that no quorum has acknowledged') : undefined,
    step({ cluster, fence, excluded, writeQuorum, turn }): Step {
      const standsInForPrimary = fence.acceptsQuorum && !cluster.writable && !allowPartial
      if ((fence.kind === 'primary' && !standsInForPrimary) || fence.kind === 'possibly-lost') return undefined

      const nodeCount = cluster.nodes.length
      const readSize = sizeOf(nodeCount)
      // Quorums are also checked when the database starts. But a ladder may be given for one query only, and nodes may join later.
      if (!allowPartial && writeQuorum() + readSize <= nodeCount) {
        return { kind: 'refusal', error: intersectionError(writeQuorum(), readSize, nodeCount) }
      }
      const candidates = inQueryOrder(cluster, excluded, turn)
      if (candidates.length < readSize) return undefined
      return new QuorumStep(candidates, readSize, timeoutMs, allowPartial ? NO_FENCE : fenceOfQuorum(fence))
    },
  }
  return rules as typeof rules & Quorum
}

/**
 * Throws {@link ConfigurationError} when a quorum of the ladder could miss a write that `policy` has
 * acknowledged.
 *
 * `acknowledged` is needed when a node joins or leaves. Each write from before that change is on at least so many of
 * the remaining nodes.
 */
export function checkQuorums(
  ladder: Ladder,
  policy: WritePolicy | undefined,
  cluster: Pick<Cluster, 'nodes'>,
  acknowledged?: number,
): void {
  const nodeCount = cluster.nodes.length
  if (policy !== undefined) termsOf(policy).check?.(cluster)
  const writeQuorum = Math.min(writeQuorumOf(policy, nodeCount), acknowledged ?? Number.POSITIVE_INFINITY)
  for (const rung of ladder) {
    if (!isQuorum(rung)) continue
    const readSize = rung.sizeOf(nodeCount)
    checkSize(readSize, cluster)
    if (!rung.allowPartial && writeQuorum + readSize <= nodeCount) throw intersectionError(writeQuorum, readSize, nodeCount)
  }
}

/** Whether the rung is a quorum. */
export function isQuorum(rung: Rung): rung is Quorum {
  return 'sizeOf' in rung
}

/** A quorum that stands in for the primary needs only the session's known positions. */
function fenceOfQuorum(fence: Fence): Fence {
  if (fence.kind !== 'primary') return fence
  return fence.position === undefined ? NO_FENCE : { kind: 'at', ...splitPosition(fence.position) }
}

function checkSize(size: number, cluster: Pick<Cluster, 'nodes'>): void {
  const hidden = cluster.nodes.find(node => node.balanced)
  if (hidden !== undefined) {
    throw new ConfigurationError(
      `a quorum counts servers, and the address of ${hidden.id} hides an unknown number of them. List each server separately`,
    )
  }
  if (size > cluster.nodes.length) {
    throw new ConfigurationError(`a quorum of ${size} can never be reached: there are ${cluster.nodes.length} servers`)
  }
}

function intersectionError(w: number, r: number, n: number): ConfigurationError {
  return new ConfigurationError(
    `w + r ≤ n: writes are acknowledged by ${w} and reads query ${r} of ${n} servers, and ${w} + ${r} is not more than ${n}, so a read may miss every server that has the write. ` +
      'Raise one of the two numbers, or allow it by quorum(…, { allowPartial: true }).',
  )
}

/**
 * The nodes in the order in which to ask them: working ones before those that did not answer lately, replicas
 * before the primary, near ones before distant ones. Equal ones take turns.
 */
function inQueryOrder(cluster: Cluster, excluded: ReadonlySet<Node> | undefined, turn: number): Node[] {
  const nodes = cluster.nodes.filter(node => !excluded?.has(node) && (node.usable || !node.health.reachable))
  const turned = [...nodes.slice(turn % (nodes.length || 1)), ...nodes.slice(0, turn % (nodes.length || 1))]
  const rank = (node: Node) =>
    (node.usable ? 0 : 4) + (node.role === 'primary' ? 2 : 0) + (node.region === cluster.region ? 0 : 1)
  return turned.sort((a, b) => rank(a) - rank(b))
}
