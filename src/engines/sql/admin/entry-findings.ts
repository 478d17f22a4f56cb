/** What the entries of commit wait on the primary tell of its replicas. An entry lists replicas, and gives no reasons. */
import { entryOf, keyOf, type OtherEntry, type ShownEntry, whoSkips } from '../../../core/commit-wait/entry.js'
import type { Problem } from './admin.js'

const isOld = ({ oldServers }: OtherEntry) => oldServers !== undefined

/** The findings for the primary that shows these entries. `servers`: how many the cluster has. */
export function entryProblems(shown: readonly ShownEntry[], servers: number): Problem[] {
  const entries = shown.map(entryOf)
  const problems = entries.filter(isOld).map(oldRelease)
  if (servers > 1 && entries.length > 0 && !entries.some(entry => isOld(entry) || entry.readsFrom.length > 0)) {
    problems.push({
      severity: 'note',
      found: `its clients with commit wait use no replica (${entries[0]!.by})`,
      why: 'they have switched replicas off, or none is in sync',
      advice: 'nothing, if replicas are switched off. Otherwise the log of that process has the reason',
    })
  }
  return problems
}

function oldRelease({ by }: OtherEntry): Problem {
  return {
    severity: 'warning',
    found: `a client runs commit wait of Tidemark 0.2.0 (${by})`,
    why: 'meanwhile the writes of all processes wait for every replica, also for a dead one',
    advice: 'upgrade that process',
  }
}

/** The finding for a replica that some process does not wait for. `incarnation`: as all database users see it. */
export function keptOut(shown: readonly ShownEntry[], incarnation: string, servers: number): Problem[] {
  const entries = shown.map(entryOf)
  const key = keyOf(incarnation)
  const readers = entries.filter(({ readsFrom }) => readsFrom.length > 0)
  const isWanted = readers.some(({ readsFrom }) => readsFrom.includes(key))
  // A process with replicas switched off waits only for those that others read from. It is not the cause if none does.
  const other = whoSkips(isWanted ? entries : readers, key, servers)
  if (other === undefined) return []
  return [
    {
      severity: 'warning',
      found: `is out of sync: the writes of a process do not wait for it (${other.by} on the primary)`,
      why: 'it serves reads with commit wait only while it has every commit',
      advice: isWanted
        ? 'other processes find it healthy. The log of this one says whether it finds the replica slow, or cannot reach it'
        : `check that it lags by less than ${other.boundMs} ms, and that the processes list it and reach it`,
    },
  ]
}
