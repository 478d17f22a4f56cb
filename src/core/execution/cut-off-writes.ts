/** Notices that the primary has lost writes *without* a new timeline, by a restore from a disk snapshot or by a crash. */
import type { Cluster } from '../cluster/cluster.ts'
import type { Fence } from '../routing/fence.ts'

/**
 * Whether the primary's WAL has shrunk to below the fence during a read, as when a pooler holds the read back during a restore.
 * `earlierEnd`: where the WAL was known to end when the fence was computed.
 */
export function isCutOffMeanwhile(fence: Fence, earlierEnd: bigint | undefined, { log, timeline, numbering }: Cluster): boolean {
  const end = log.newest
  const hasShrunk = end !== undefined && earlierEnd !== undefined && end < earlierEnd
  if (!hasShrunk || timeline === undefined || numbering !== undefined) return false

  if (fence.kind === 'at') return fence.lineage === timeline && isBeyond(fence.offset, end)
  return fence.kind === 'primary' && isBeyond(fence.position?.offsetIn(timeline) ?? 0n, end)
}

/** Whether `offset` is past the WAL's `end`. The bound of a monotonic read on a standby may lie one byte past the last record. */
export function isBeyond(offset: bigint, end: bigint): boolean {
  return offset > end && offset - end > 1n
}
