/** A step that brings its own way to connect. The router's `Gather` omits that part, because routing knows no connections. */

import type { EngineNode, Lease } from '../engine/engine.ts'
import type { NodeLease } from '../execution/execution-context.ts'
import type { Gather } from '../routing/ladder.ts'
import type { Attempt } from '../seam/attempt.ts'
import type { ReadRequest } from '../walk/walk.ts'
import type { ReadingParts } from './read-request.ts'

/** Every {@link Gather} that a rung returns must be one of these. */
export interface ConnectingStep extends Gather {
  /** Returns a connection to a server that satisfies the step's fence. Rejects with a `Reroute` if there is none. */
  connect<L extends Lease, N extends EngineNode<L>>(request: ReadRequest, parts: ReadingParts<L, N>): Promise<NodeLease<L>>
}

/** Counts the read as in flight on the chosen server, as the router does for a server that it chooses itself. */
export async function connectBy<L extends Lease, N extends EngineNode<L>>(
  step: Gather,
  attempt: Attempt<L>,
  parts: ReadingParts<L, N>,
): Promise<void> {
  attempt.connection = await (step as ConnectingStep).connect(attempt.walk.request, parts)
  attempt.connection.node.load.noteWorkStarted()
}
