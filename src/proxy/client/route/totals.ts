import { PRIMARY_REASONS, type PrimaryReason } from '../../../core/events/primary-reason.js'
import type { Stats } from '../../../core/events/stats.js'

/** The rows of `SHOW tidemark.totals`: the reads on replicas, and then those on the primary, the most frequent reason first. */
export function totalsOf({ total, onPrimary }: Stats['reads']): string[][] {
  const row = (count: number, ...words: string[]) => [String(count), ((100 * count) / (total || 1)).toFixed(1), ...words]
  const reasons = Object.entries(onPrimary).sort(([, a], [, b]) => b - a)
  const onReplicas = reasons.reduce((rest, [, count]) => rest - count, total)
  return [
    row(onReplicas, 'replica', '', 'a replica has served it'),
    ...reasons.map(([reason, count]) => row(count, 'primary', reason, PRIMARY_REASONS[reason as PrimaryReason])),
  ]
}
