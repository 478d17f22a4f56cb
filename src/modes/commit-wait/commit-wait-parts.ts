/** Connects the entries of commit wait to an engine. */

import { inBackground } from '../../core/context/in-background.ts'
import type { EntryBoard } from '../../core/engine/entry-board.ts'
import type { OperatorLog } from '../../core/events/operator-log.ts'
import type { Node } from '../../core/node/node.ts'
import type { Ladder } from '../../core/routing/ladder.ts'
import { usesOnlyPrimary } from '../../core/routing/primary.ts'
import { entryOf } from './entry.ts'
import { InSync } from './in-sync.ts'
import { syncLogger } from './out-of-sync.ts'
import type { HealthContext } from './replica-health.ts'

/** A process without commit wait reads the entries at most this often. */
const CHECK_EVERY_MS = 10_000

interface Parts extends HealthContext {
  /** The ladder that is in force. */
  readonly ladder: () => Ladder
  readonly log: OperatorLog
  readonly pollTimeoutMs: number
}

/** What `ModeContext` needs to know of commit wait. */
export function commitWaitParts<N>(
  commitWaitMs: number | undefined,
  entries: EntryBoard<N> | undefined,
  byNode: ReadonlyMap<Node, N>,
  parts: Parts,
) {
  const { cluster, clock, ladder, log } = parts
  const context = { ...parts, board: boardOf(entries, byNode) }
  if (commitWaitMs === undefined) return { onUnheldWrite: unheldWritesLogger(context) }

  const inSync = new InSync(commitWaitMs, {
    ...context,
    get readsFromReplicas() {
      return !ladder().every(usesOnlyPrimary)
    },
  })
  inSync.onExchanged = syncLogger(inSync, cluster, clock, log)
  return { commitWaitMs, inSync }
}

/** The engine's board, for the cluster's nodes. Without one, no process shows an entry. */
function boardOf<N>(board: EntryBoard<N> | undefined, byNode: ReadonlyMap<Node, N>): Required<EntryBoard<Node>> {
  return {
    show: async (node, ...rest) =>
      board?.show(byNode.get(node)!, ...rest) ?? { incarnation: node.incarnation!, connection: undefined, others: [] },
    withdraw: async (node, timeoutMs) => board?.withdraw?.(byNode.get(node)!, timeoutMs),
    read: async (node, timeoutMs) => board?.read?.(byNode.get(node)!, timeoutMs) ?? [],
    serverOf: incarnation => board?.serverOf?.(incarnation) ?? incarnation,
  }
}

interface UnheldContext extends Parts {
  readonly board: Required<EntryBoard<Node>>
}

/** For a process without commit wait: returns the function to call for each write. It warns once of processes that have it. */
function unheldWritesLogger({ board, cluster, clock, pollTimeoutMs, log }: UnheldContext): () => void {
  let dueAt = Number.NEGATIVE_INFINITY
  const check = async (primary: Node) => {
    // The monitor tells of a primary that does not answer.
    const shown = await board.read(primary, pollTimeoutMs).catch(() => [])
    const other = shown.map(entryOf).find(({ readsFrom }) => readsFrom.length > 0)
    if (other === undefined) return
    dueAt = Number.POSITIVE_INFINITY
    const { boundMs, by } = other
    log.warn(
      `this process writes without commit wait, and another one has it (${by}). That process can miss these writes for ${boundMs} ms. If it reads them, add commitWaitMs: ${boundMs} here (the proxy: --commit-wait-ms)`,
    )
  }

  return () => {
    if (clock.now() < dueAt || !cluster.writable) return
    dueAt = clock.now() + CHECK_EVERY_MS
    void inBackground(() => check(cluster.primary!))
  }
}
