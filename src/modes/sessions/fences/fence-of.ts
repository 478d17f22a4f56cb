/** Computes a fence from the positions that a session has written and read. */
import type { Cluster } from '../../../core/cluster/cluster.ts'
import type { Verdict } from '../../../core/position/failover-verdict.ts'
import type { Guarantee } from '../../../core/position/guarantee.ts'
import { Position } from '../../../core/position/position.ts'
import type { ScopeId } from '../../../core/position/scope-id.ts'
import { isLater } from '../../../core/position/timeline.ts'
import { type Fence, isPresent, NO_FENCE, splitPosition, translate } from '../../../core/routing/fence.ts'
import { type History, neededBy } from '../token/history.ts'

const PRIMARY_FENCE: Fence = Object.freeze({ kind: 'primary' })

/** The fence for a session's next read. With `scopes`, only for a read of those keys, objects or tables. */
export function fenceOf(history: History, guarantee: Guarantee, cluster: Cluster, scopes?: readonly ScopeId[]): Fence {
  const needed = neededBy(history, guarantee, scopes)
  const first = needed.entries[0]
  if (first !== undefined && (needed.entries.length > 1 || !isPresent(first.lineage, cluster))) {
    return fenceOfOlder(history, needed, cluster)
  }
  if (history.uncertain) return primaryFence(needed)
  if (first === undefined) return NO_FENCE
  return { kind: 'at', lineage: first.lineage, offset: first.offset }
}

function primaryFence(position: Position): Fence {
  return position.isZero ? PRIMARY_FENCE : { kind: 'primary', position }
}

/** The fence for a session that has positions in other histories than the cluster's present one. */
function fenceOfOlder(history: History, needed: Position, cluster: Cluster): Fence {
  const translated = translate(needed, cluster)
  const [first] = translated.entries
  const settled = translated.entries.length === 1 && first !== undefined
  const isKept = settled
    ? isPresent(first.lineage, cluster)
    : translated.entries.every(({ lineage }) => cluster.isWritten(lineage))
  if (isKept) return history.uncertain ? primaryFence(translated) : { kind: 'at', ...splitPosition(translated) }

  // The token comes from a later history than this router knows. A node that has applied the position may
  // serve. The primary that this router knows is outdated and may not. Before it comes to this, the caller has
  // asked every node for its position again.
  if (settled && !history.uncertain && !cluster.primary?.usable && isLater(first.lineage, cluster.timeline)) {
    return { kind: 'at', ...first }
  }

  const lost = Position.of(translated.entries.filter(({ lineage }) => !cluster.isWritten(lineage)))
  // Only a primary can say what has become of numbered commits. Until one answers, nothing is known to be lost.
  if (cluster.numbering !== undefined && !cluster.writable) return primaryFence(translated)

  // An uncertain session gets this fence, too, and not `primary`. The loss must be reported first, because the
  // primary's answer then replaces the session's old position.
  return { kind: 'possibly-lost', position: lost, verdict: worstVerdict(lost, cluster) }
}

/** The verdict to report when the failover has treated several positions differently: a certain one before `unknown`. */
function worstVerdict(lost: Position, cluster: Cluster): Verdict {
  const verdicts = lost.entries.map(entry => cluster.verdict(entry.lineage, entry.offset))
  return SEVERITY.find(each => verdicts.includes(each)) ?? 'unknown'
}

/** The verdicts on writes that a failover may have lost. The first one that applies is reported. */
const SEVERITY: readonly Verdict[] = ['possibly-lost', 'foreign', 'unknown']
