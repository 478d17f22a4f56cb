import type { Caller, Leave } from '../fairness/fair-queue.ts'
import type { Node } from '../node/node.ts'
import type { Cached, Gather, Rung } from '../routing/ladder.ts'

/** The next destination of a read: a node, the freshest of several nodes, or the user's own cached value. */
export interface Stop {
  readonly rung: Rung
  readonly to: Node | Gather | Cached
  /** Call this when the node has answered the read, or has failed. Until then the read counts as in progress on the node. */
  readonly leave: Leave
  /** Set for a read without a slot on the primary. It queues for a connection as this caller. */
  readonly caller?: Caller | undefined
  /** `to` is a replica without a free connection. */
  readonly isQueued?: boolean
  /** The read may leave that replica's queue (`overload.ts`). */
  readonly mayMove?: boolean
  /** The overloaded replica that the read has left for this stop. */
  readonly left?: Node
  /** Set for a moved read on the primary. After this call its slot outlasts `leave`, until the result is called. */
  readonly keepSlot?: () => Leave
}
