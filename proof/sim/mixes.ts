/**
 * Rows of two primaries on one replica. A replica with GTIDs has a commit of the old primary, and is pointed at a new one, which
 * lacks it. The replica applies the new primary's commits on top. PostgreSQL's standbys refuse that.
 */
import type { SimulatedCluster } from '../simulated/cluster.ts'
import { NumberedServer } from '../simulated/numbered-server.ts'

/** On a replica, the value `arriving` has replaced `held`. On its own primary, it had replaced another one. */
export interface Mix {
  readonly key: string
  readonly held: string
  readonly arriving: string
}

/** The mixes in the logs that replicas have now. A rebuild ends them. */
export function mixesIn(cluster: SimulatedCluster): readonly Mix[] {
  const mixes: Mix[] = []
  for (const id of cluster.latestTimeline > 1 ? cluster.ids : []) {
    const server = cluster.server(id)
    if (!(server instanceof NumberedServer) || !server.recovering) continue
    const values = new Map<string, string>()
    for (const { versions } of server.wal.records) {
      for (const { key, value, prev } of versions) {
        const held = values.get(key)
        if (held !== undefined && held !== prev) mixes.push({ key, held, arriving: value })
        values.set(key, value)
      }
    }
  }
  return mixes
}
