/** The part of a database that dashboards and metrics use. It is the same for all engines. */

import type { Stats } from '../core/events/stats.ts'
import type { LowOffloadNotice } from '../core/notices/low-offload.ts'
import type { DryRunResult } from '../modes/dry-run/dry-run-result.ts'
import type { NodeStatus } from './node-status.ts'

/** The state of a node for dashboards and metrics. The position is text, as the engine writes it. */
export interface ObservedNode extends Omit<NodeStatus, 'epoch' | 'applied' | 'behind'> {
  readonly applied: string | undefined
  /** PostgreSQL: how many bytes of log the node lacks. */
  readonly behindBytes?: number | undefined
  /** MySQL: how many transactions the node lacks. */
  readonly behind?: number | undefined
}

/** Any database of Tidemark. */
export interface Observed {
  /** Identifies the database in events and metric labels. */
  readonly name: string
  /** The engine, by its name in OpenTelemetry's `db.system.name`. */
  readonly system: string
  stats(): Stats
  /** @internal What replicas could have served, without any SQL. `undefined` while they are on. */
  dryRunResult?(): DryRunResult | undefined
  /** @internal Why most reads have been on the primary for minutes, without any SQL. `undefined` unless they have. */
  lowOffload?(): LowOffloadNotice | undefined
  status(): readonly ObservedNode[]
  /** Makes an idle process query its servers again. Settles when `status()` is up to date. */
  wake?(): Promise<void>
  /** The number of reads that are waiting for a replica to catch up. */
  readonly waiting: number
}
