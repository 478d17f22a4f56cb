/** Failovers, as an operator or a tool does them: the primary dies, a replica takes over, the old primary becomes a replica. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Cluster } from '../../src/testing/cluster.ts'
import type { VersionRecord } from '../../src/testing/history/record.ts'
import { untilLossReported, untilPolledAgain, untilRouters } from './routers.ts'
import type { Scene } from './scene.ts'
import type { PlannedFault } from './schedule.ts'

const RECOGNISED_TIMEOUT_MS = 60_000

/**
 * One failover:
 *
 * 1. In most failovers, the replicas first stop receiving for a moment. Writes that are acknowledged then will be lost. The
 * replica that    is not promoted always stops first: with more log than the new primary, it could not follow it.
 * 2. The primary dies, and a replica is promoted.
 * 3. When every router knows the new primary, the old one comes back for a moment, still as a primary. A router that starts now
 * sees both.
 * 4. The old primary is rebuilt as a replica.
 *
 * No router may be left alone with the old primary. It would have to take that server for the primary, and the token store in its
 * tables for the right one. No router can make such a promotion safe.
 */
export async function promote(
  { cluster, routers, injected, nextWrite, witnessed }: Scene,
  { holdMs, variant }: PlannedFault,
): Promise<void> {
  const old = cluster.primary
  const [next, other] = inTurn(cluster, variant)
  const [loses, dies] = [(variant * 10) % 1 < 0.7, (variant * 100) % 1 < 0.6]
  await cluster.pauseReceiver(other)
  await cluster.caughtUp(next)
  if (loses) await cluster.pauseReceiver(next)
  await Promise.all([sleep(holdMs / 4), nextWrite()])
  await (dies ? cluster.kill(old) : cluster.freeze(old))
  await sleep(holdMs / 4)
  await cluster.promote(next)
  await cluster.resumeReceiver(other)
  injected('promote')
  await untilKnown(next, routers)
  await (dies ? cluster.start(old) : cluster.thaw(old))
  await sleep(holdMs / 4)
  // Clients may have read values that are now lost. Only the old primary still knows which values they had replaced.
  witnessed(await versionsOn(cluster, old))
  await cluster.rejoin(old)
  injected('rejoin')
}

/**
 * A failover to the wrong replica. The other one has writes that the new primary lacks, and is pointed at it all the same.
 * MySQL lets it follow, and keep showing the lost rows. Finally it is rebuilt.
 */
export async function promoteBehind(
  { cluster, routers, injected, nextWrite, witnessed }: Scene,
  { holdMs, variant }: PlannedFault,
): Promise<void> {
  const old = cluster.primary
  const [next, ahead] = inTurn(cluster, variant)
  await cluster.pauseReceiver(next)
  const [, lostBy] = await Promise.all([sleep(holdMs / 4), nextWrite().then(Date.now)])
  await cluster.kill(old)
  await cluster.promote(next)
  injected('promoteBehind')
  await untilKnown(next, routers)
  await untilLossReported(routers, lostBy, RECOGNISED_TIMEOUT_MS)
  await sleep(holdMs)
  await cluster.rejoin(ahead)
  await cluster.start(old)
  witnessed(await versionsOn(cluster, old))
  await cluster.rejoin(old)
}

/**
 * Promotes a replica by mistake while the primary is running. Then the primary may be unreachable for a moment. Finally rebuilds
 * the replica.
 */
export async function promoteStray({ cluster, dialect, injected }: Scene, { holdMs, variant }: PlannedFault): Promise<void> {
  const { primary } = cluster
  const [stray] = inTurn(cluster, variant)
  // By SQL, not by `cluster.promote`: the kit would then also treat the replica as the primary.
  for (const sql of dialect.promote) await cluster.query(stray, sql)
  injected('promoteStray')
  await sleep(holdMs)
  if ((variant * 10) % 1 < 0.5) {
    await cluster.stop(primary)
    await sleep(holdMs / 4)
    await cluster.start(primary)
  }
  await cluster.rejoin(stray)
}

/**
 * A replica with a cascading replica is promoted by mistake, and then a backup tool reads its log. Every router must keep the
 * primary. Finally both replicas are rebuilt.
 */
export async function backUpStray(
  { cluster, dialect, routers, injected }: Scene,
  { holdMs, variant }: PlannedFault,
): Promise<void> {
  const [stray, cascading] = inTurn(cluster, variant)
  await dialect.cascade(cluster, cascading, Number(new URL(cluster.url(stray, { direct: true })).port))
  // The second answer of a node was asked for after the first, and so after the change.
  for (const node of [cascading, cascading, stray, stray]) await untilPolledAgain(routers, node, RECOGNISED_TIMEOUT_MS)

  for (const sql of dialect.promote) await cluster.query(stray, sql)
  const endBackup = await dialect.readLog(cluster.url(stray, { direct: true }))
  injected('backUpStray')
  await sleep(holdMs)
  await untilKnown(cluster.primary, routers).finally(endBackup)
  for (const node of [cascading, stray]) await cluster.rejoin(node)
}

/**
 * Two failovers in a row. The second new primary never heard of the first one, so both histories have the same timeline number.
 *
 * The second one stops receiving first. If it were ahead, it would bring back writes that the first failover has lost. The
 * checker counts those as never lost, and would blame the reads and writes in between. The simulator plays that case.
 */
export async function promoteTwice(
  { cluster, routers, injected, witnessed }: Scene,
  { holdMs, variant }: PlannedFault,
): Promise<void> {
  const old = cluster.primary
  const promoted = inTurn(cluster, variant)
  await cluster.pauseReceiver(promoted[1])
  await cluster.caughtUp(promoted[0])
  let dead = old
  for (const next of promoted) {
    await cluster.kill(dead)
    await cluster.promote(next, { repoint: false })
    await untilKnown(next, routers)
    await sleep(holdMs / 4)
    dead = next
  }
  injected('promoteTwice')
  for (const each of [old, promoted[0]]) {
    await cluster.start(each)
    witnessed(await versionsOn(cluster, each))
    await cluster.rejoin(each)
  }
}

/**
 * A planned switchover, and another one back to the old primary. No write is lost. With MySQL and MariaDB, no server restarts,
 * so one life of a server is the primary twice.
 */
export async function switchBack(scene: Scene, { holdMs, variant }: PlannedFault): Promise<void> {
  const { cluster, dialect, routers, injected, nextWrite } = scene
  for (const next of [inTurn(cluster, variant)[0], cluster.primary]) {
    const old = cluster.primary
    if (dialect.demotes) {
      // `read_only` does not bind root. So the clients are cut off until the server follows.
      await cluster.cut(old)
      await sleep(holdMs / 4)
      await cluster.query(old, 'SET GLOBAL read_only = ON')
      await cluster.caughtUp()
    } else await cluster.stop(old)
    await cluster.promote(next)
    await (dialect.demotes ? cluster.follow(old) : cluster.rejoin(old))
    await cluster.heal(old)
    await untilKnown(next, routers)
    await Promise.all([sleep(holdMs / 2), nextWrite()])
    await cluster.caughtUp()
  }
  injected('switchBack')
}

/**
 * A provider's failover with late DNS. The old primary is a replica again, and for a while no address leads to the new one.
 * Then the old primary's address moves there, while its open connections stay. Finally the addresses move back.
 */
export async function lateName(scene: Scene, plan: PlannedFault): Promise<void> {
  const { cluster, addresses, routers, injected, nextWrite } = scene
  const { holdMs } = plan
  const old = cluster.primary
  await promote(scene, plan)
  const next = cluster.primary

  addresses.point(next, old)
  addresses.disconnect(next)
  await sleep(holdMs / 2)

  addresses.point(old, next)
  injected('lateName')
  await untilKnown(old, routers)
  await Promise.all([sleep(holdMs / 2), nextWrite()])

  addresses.swap(old, next)
  for (const name of [old, next]) addresses.disconnect(name)
}

/** The two replicas, in an order that `variant` decides. */
function inTurn(cluster: Cluster, variant: number): readonly [string, string] {
  const [first, second] = [...cluster.replicas].sort()
  return variant < 0.5 ? [first!, second!] : [second!, first!]
}

function untilKnown(primary: string, routers: Scene['routers']): Promise<void> {
  return untilRouters(
    routers,
    status => status.some(({ node, role, usable }) => node === primary && role === 'primary' && usable),
    `every router knew that ${primary} is the primary`,
    RECOGNISED_TIMEOUT_MS,
  )
}

/** All versions in a server's audit table. */
export async function versionsOn(cluster: Cluster, node: string): Promise<VersionRecord[]> {
  const rows = await cluster.query<{ key: string; value: string; prev: string | null }>(
    node,
    'SELECT audit.key, value, prev FROM audit',
  )
  return rows.map(row => ({ type: 'version', ...row }))
}
