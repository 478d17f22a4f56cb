import type { Findings } from './findings.js'
import type { History } from './history.js'
import { excuseOfWrites, judgeAgainst } from './session-guarantees.js'
import { Timeline } from './timeline.js'
import type { Key } from './version.js'

/**
 * Checks the reads that claim the guarantee `latest`. Each must include all writes of its keys that were acknowledged
 * before it began, to any session. It may lack a write that a failover lost: only that write's session is told of a loss.
 */
export function judgeLatest(history: History, findings: Findings): void {
  const reads = history.operations.filter(({ acknowledged, achieved }) => acknowledged && achieved === 'latest')
  if (reads.length === 0) return
  const written = acknowledgedWrites(history)
  for (const read of reads) {
    for (const shown of read.reads) judgeAgainst('latest', written.get(shown.of), shown, read, excuseOfWrites, findings)
  }
}

/** For each key, the acknowledged writes of all sessions. */
function acknowledgedWrites({ operations }: History): ReadonlyMap<Key, Timeline> {
  const writers = operations.filter(({ acknowledged, writes }) => acknowledged && writes.length > 0)
  const timelines = new Map<Key, Timeline>()
  for (const writer of writers.sort((a, b) => a.end - b.end || a.start - b.start)) {
    for (const version of writer.writes) {
      const timeline = timelines.get(version.of)
      if (timeline === undefined) timelines.set(version.of, new Timeline(version, writer))
      else timeline.add(version, writer)
    }
  }
  return timelines
}
