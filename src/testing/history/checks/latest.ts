import type { Findings } from '../findings.ts'
import type { History } from '../history.ts'
import type { Key, Operation } from '../version.ts'
import { checkAgainst, excuseOfWrites } from './session-guarantees.ts'
import { Timeline } from './timeline.ts'

/**
 * Checks the reads that claim the guarantee `latest` or `commit-wait`. Each must include all writes of its keys that were
 * acknowledged before it began, to any session. It may lack a write that a failover lost: only that write's session is
 * told of a loss.
 */
export function checkLatest({ operations }: History, findings: Findings): void {
  for (const guarantee of ['latest', 'commit-wait']) {
    const reads = operations.filter(({ acknowledged, achieved }) => acknowledged && achieved === guarantee)
    if (reads.length === 0) continue
    const writers = operations.filter(({ acknowledged, writes }) => acknowledged && writes.length > 0)
    const written = timelinesOf(guarantee === 'latest' ? writers : writers.map(asSeenWithCommitWait))
    for (const read of reads) {
      for (const shown of read.reads) checkAgainst('latest', written.get(shown.of), shown, read, excuseOfWrites, findings)
    }
  }
}

/** A write that has not waited counts as acknowledged when the bound has passed. */
function asSeenWithCommitWait(writer: Operation): Operation {
  const { seenAfterMs } = writer.record
  return seenAfterMs === undefined ? writer : Object.create(writer, { end: { value: writer.end + seenAfterMs } })
}

/** For each key, the writes of all sessions. */
function timelinesOf(writers: Operation[]): ReadonlyMap<Key, Timeline> {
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
