/** What the entries of commit wait on the primary tell of its replicas. An entry lists replicas, and gives no reasons. */

import type { ShownEntry } from '../../../core/engine/entry-board.ts'
import { entryOf, keyOf, whoSkips } from '../../../modes/commit-wait/entry.ts'
import type { Problem } from './admin.ts'

/** The findings for the primary that shows these entries. `servers`: how many the cluster has. */
export function entryProblems(shown: readonly ShownEntry[], servers: number): Problem[] {
  const entries = shown.map(entryOf)
  if (servers <= 1 || entries.length === 0 || entries.some(({ readsFrom }) => readsFrom.length > 0)) return []

  return [
    {
      severity: 'note',
      found: `its commit wait clients use no replica (${entries[0]!.by})`,
      why: 'either they have switched replicas off, or no replica is in sync',
      advice: 'unless you switched replicas off, look for the reason in the log of that process',
    },
  ]
}

/** The finding for a replica that some process does not wait for. `incarnation`: as all database users see it. */
export function keptOut(shown: readonly ShownEntry[], incarnation: string): Problem[] {
  const entries = shown.map(entryOf)
  const key = keyOf(incarnation)
  const readers = entries.filter(({ readsFrom }) => readsFrom.length > 0)
  const isWanted = readers.some(({ readsFrom }) => readsFrom.includes(key))
  // A process with replicas switched off waits only for those that others read from. It is not the cause if none does.
  const other = whoSkips(isWanted ? entries : readers, key)
  if (other === undefined) return []

  return [
    {
      severity: 'warning',
      found: `is out of sync: one process's writes do not wait for it (${other.by} on the primary)`,
      why: 'with commit wait, a replica serves reads only while it has every commit',
      advice: isWanted
        ? "other processes find it healthy, so check that process's log to see whether it considers the replica slow or unreachable"
        : `check that its replication lag is less than ${other.boundMs} ms, and that every process lists it and can reach it`,
    },
  ]
}
