import { OperatorLog } from '../../src/core/events/operator-log.ts'
import type { Clock } from '../../src/core/time/clock.ts'

/** An operator's log that appends its warnings to `lines`. */
export function recordedLog(lines: string[] = [], clock?: Pick<Clock, 'now'>): OperatorLog {
  return new OperatorLog(undefined, { warn: line => void lines.push(line) }, clock)
}
