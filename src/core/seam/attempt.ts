/** The state of a read at one destination, and the checks that depend only on that state. `reading.ts` has their order. */

import type { Cluster } from '../cluster/cluster.ts'
import type { Lease } from '../engine/engine.ts'
import type { NodeLease } from '../execution/execution-context.ts'
import type { Use } from '../execution/in-flight.ts'
import type { Source } from '../node/source.ts'
import { type Fence, isOvertaken, isReplaced } from '../routing/fence.ts'
import type { Stop } from '../walk/router.ts'
import type { Walk } from '../walk/walk.ts'
import { covers, isOfUnknownTimeline, type ReadAnswer, type ReadForm } from './read-form.ts'

/** A read's attempt at one destination. Each step adds its result. After a failure, the read begins a new attempt. */
export interface Attempt<L extends Lease> {
  readonly walk: Walk
  readonly stop: Stop
  connection: NodeLease<L> | undefined
  pass: Pass<L> | undefined
}

/** Allows a read to be sent on `lease`. */
export interface Pass<L extends Lease> extends NodeLease<L> {
  readonly kind: 'pass'
  readonly fence: Fence
  readonly form: ReadForm
  readonly source: Source
  readonly sentAt: number
  /** `undefined`: a transaction registers its connection itself. */
  readonly use: Use<L> | undefined
}

/** Whether the answer must be discarded. The cluster may have changed while the server worked. */
export function mayBeStale(pass: Pass<Lease>, answer: ReadAnswer<unknown>, isFenced: boolean, cluster: Cluster): boolean {
  const { node, fence, form } = pass
  const wasBehindFence = form === 'checked' && !covers(answer.checked, fence, cluster)
  if (wasBehindFence || isReplaced(fence, cluster, node)) return true

  return isFenced && (isOvertaken(fence, cluster, node) || isOfUnknownTimeline(form, answer, node, cluster))
}
