/** Restores the roles of the simulated servers: one primary, and standbys that follow it. An operator would do the same. */
import type { SimulatedCluster } from '../simulated/cluster.ts'
import type { Server } from '../simulated/server.ts'
import { isNumbered } from './reused-numbers.ts'
import type { SimWorld } from './sim-world.ts'

/**
 * Repairs old primaries, standbys that follow them, and standbys that cannot follow the primary. The server with the latest
 * timeline is the primary, whatever its state: no operator goes back to an older history. Idempotent.
 */
export function tidyRoles(world: Pick<SimWorld, 'cluster' | 'revive'> & Partial<Pick<SimWorld, 'plan'>>): void {
  const { cluster } = world
  // Under its old source UUID, a server that is promoted again would use its lost GTIDs a second time.
  const isRenamed = world.plan?.model !== undefined
  const primary = latestPrimary(cluster)
  if (primary.state !== 'running') world.revive(primary.id)
  for (const id of cluster.ids) {
    const server = cluster.server(id)
    if (server === primary) continue
    if (!server.recovering || hasLeft(server, primary)) cluster.rebuild(id, { from: primary.id, isRenamed })
    else if (server.receiver.upstream !== primary.id) cluster.follow(id, primary.id)
  }
}

/** Starts all servers in their right roles. */
export function mendAll(world: Pick<SimWorld, 'cluster' | 'revive'> & { readonly hasFallen?: boolean }): void {
  tidyRoles(world)
  const { cluster } = world
  if (world.hasFallen) rebuildStandbys(cluster)
  for (const id of cluster.ids) if (cluster.server(id).state !== 'running') world.revive(id)
}

/** Does what Tidemark asks for after a primary has gone back in its numbers. */
export function rebuildStandbys(cluster: SimulatedCluster): void {
  const from = latestPrimary(cluster).id
  for (const id of cluster.ids) if (id !== from) cluster.rebuild(id, { from, isRenamed: true })
}

/** The server with the latest timeline that is not a standby. There always is one. Strays do not count. */
function latestPrimary(cluster: SimulatedCluster): Server {
  const primaries = cluster.ids
    .map(id => cluster.server(id))
    .filter(({ id, recovering }) => !recovering && !cluster.strays.has(id))
  return primaries.reduce((latest, each) => (each.wal.timeline > latest.wal.timeline ? each : latest))
}

/** Whether a standby has applied log that is not part of the primary's history. */
function hasLeft(standby: Server, primary: Server): boolean {
  const { applied } = standby
  if (standby.wal.timeline > primary.wal.timeline) return true
  if (isNumbered(standby)) return standby.hasMoreThan(primary)
  return applied > 0 && standby.wal.records[applied - 1] !== primary.wal.records[applied - 1]
}

/** Whether a standby has received a commit that the primary lacks. Its promotion would bring an abandoned timeline back. */
export function hasLostCommit(standby: Server, primary: Server): boolean {
  const kept = new Set(primary.wal.records.map(({ versions }) => versions))
  return standby.wal.records.some(({ versions }) => versions.length > 0 && !kept.has(versions))
}
