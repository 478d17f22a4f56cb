/**
 * The places at which an optional mode takes part in a read. `reading.ts` calls the hooks in this order. With the default options
 * nothing depends on earlier statements, so a read has no tracker.
 */

import type { Lease } from '../engine/engine.ts'
import type { Outcome } from '../events/outcome.ts'
import type { Node } from '../node/node.ts'
import type { Source } from '../node/source.ts'
import type { Fence } from '../routing/fence.ts'
import type { Restart, Walk } from '../walk/walk.ts'
import type { Attempt, Pass } from './attempt.ts'
import type { ReadAnswer, ReadForm } from './read-form.ts'

/** Follows one read. After a failure or a restart, the hooks from {@link beforeConnect} on are called again. */
export interface ReadTracker {
  /** The read has its fence, and no rung has seen it yet. */
  begin(walk: Walk): void
  /** A rung has chosen a destination. Returns a restart if the read needs a higher fence to go there. */
  beforeConnect(attempt: Attempt<Lease>): Restart | undefined
  /** The read asks `node` for a connection. */
  connecting(node: Node): void
  /** As {@link beforeConnect}, once the connection has shown which server it leads to. */
  beforeSend(attempt: Attempt<Lease>, source: Source): Restart | undefined
  /** The read is sent to `node` now. Returns its form, or `undefined` for the usual one. */
  sending(node: Node, fence: Fence): ReadForm | undefined
  /** For a read whose rows reach the caller before its `answer` is whole. */
  follow<T>(source: Source, answer: Promise<T>): Promise<T>
  /** The server's answer counts. A cached value skips this hook. */
  accepted(walk: Walk, pass: Pass<Lease>, answer: ReadAnswer<unknown>): void
  /** The read has been counted, and its caller gets the result next. */
  served(walk: Walk, outcome: Outcome): void
}
