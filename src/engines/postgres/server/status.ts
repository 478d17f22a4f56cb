/** The state of a node, in PostgreSQL's terms. */
import type { NodeStatus as CoreStatus } from '../../../database/node-status.ts'
import { formatLsn } from './wal/lsn.ts'

/** The last known state of one server. */
export interface NodeStatus extends Omit<CoreStatus, 'epoch' | 'applied' | 'behind'> {
  readonly timeline: number | undefined
  /** The applied position, such as `16/B374D848`. */
  readonly applied: string | undefined
  /** How many bytes of WAL this server is behind the primary's latest known position. */
  readonly behindBytes: number | undefined
  /** Set while the server's `directUrl` cannot be used, with the reason. Tidemark then uses the pooler instead. */
  readonly directUrlProblem?: string
}

/** Converts a node's status from the terms of `src/core` into those of PostgreSQL. */
export function statusOf({ epoch, applied, behind, ...rest }: CoreStatus): NodeStatus {
  return { ...rest, timeline: epoch, applied: applied === undefined ? undefined : formatLsn(applied), behindBytes: behind }
}
