/**
 * Keeps reads away from the wrong servers behind a balanced address.
 *
 * **The danger.** A balancer chooses a server for each new connection, and leaves open ones alone. So a connection stays
 * with a server that was promoted, or whose replication has broken. The monitor may see another server, and a read without
 * a fence asks for no position.
 *
 * **The rule.** Before a read, its connection asks for the position, unless that server has answered lately. A connection
 * to the primary is closed. So is one to a server that is far behind, or whose clock cannot serve the read, if the address is
 * known to have a better one. While it has none, only the monitor looks for one (`cluster/renewal.ts`).
 */
import type { EngineNode, Lease } from '../engine/engine.ts'
import type { ExecutionContext, NodeLease } from '../execution/execution-context.ts'
import { hasServerOnTime, reachesSkewedServer } from '../node/clock-skew.ts'
import { isUnfit } from '../node/known-servers.ts'
import type { Node } from '../node/node.ts'
import { type Rung, rulesOf } from '../routing/ladder.ts'
import { Reroute } from '../routing/reroute.ts'
import { settleWithin } from '../time/settle-within.ts'
import type { Walk } from '../walk/walk.ts'
import { logSkew } from './clock-check.ts'

const POLL_EVERY_MS = 2_000
/** One read opens no more new connections than this. */
const MAX_CLOSES = 3

type Context<L extends Lease> = Pick<
  ExecutionContext<L, EngineNode<L>>,
  'cluster' | 'clock' | 'nodes' | 'router' | 'pollTimeoutMs' | 'log'
>

/** Asks the connection's server for its role and position, if that is due. A rejection has closed the connection. */
export function pollServerIfDue<L extends Lease>(
  { node, lease }: NodeLease<L>,
  { cluster, clock, nodes, pollTimeoutMs }: Context<L>,
  signal: AbortSignal | undefined,
): Promise<void> | undefined {
  const server = node.servers.get(lease.incarnation)
  const target = nodes.get(node)
  if (server === undefined || target === undefined || clock.now() - server.polledAt < POLL_EVERY_MS) return undefined

  return settleWithin(clock, pollTimeoutMs, () => target.locate(lease), { signal, skipsStandstill: true }).then(settled => {
    if ('value' in settled) return cluster.noteServer(node, settled.value)

    target.cut(lease)
    lease.release(true)
    // Behind a pooler, another server may have answered. The read's next connection must not fail for the same reason.
    server.polledAt = clock.now()
    throw new Reroute('new-incarnation', settled.cause)
  })
}

/** For a read that uses the time. Throws a `Reroute` if it has closed the connection. Otherwise `clock-check.ts` decides. */
export function leaveIfSkewed<L extends Lease>(
  walk: Walk,
  node: Node,
  connection: Pick<Lease, 'incarnation' | 'pooler' | 'release'>,
  { clock, cluster, log }: Context<L>,
): void {
  const now = clock.now()
  if (walk.reroutes >= MAX_CLOSES || !reachesSkewedServer(node, cluster.primary, now, connection)) return
  if (!hasServerOnTime(node, cluster.primary, now, cluster.lagLimits.maxLagMs) || !node.servers.takeClose(now)) return

  logSkew(log, node)
  connection.release(true)
  throw new Reroute('new-incarnation')
}

/** Throws a `Reroute` if the read should not run on this connection, and has then released it. */
export function leaveIfUnfit<L extends Lease>(
  walk: Walk,
  rung: Rung,
  node: Node,
  connection: Pick<Lease, 'incarnation' | 'release'>,
  { clock, cluster, router }: Context<L>,
): void {
  const { servers } = node
  const { maxLagMs = cluster.lagLimits.maxLagMs } = rulesOf(rung)
  const server = servers.get(connection.incarnation)

  const hasBetter = isUnfit(server, maxLagMs) && (server?.role === 'primary' || servers.behindMs <= maxLagMs)
  const closes = hasBetter && walk.reroutes < MAX_CLOSES && servers.takeClose(clock.now())
  walk.serverBehindMs = closes ? undefined : server?.backlog.ageMs

  const movesToPrimary = !closes && walk.reroutes <= MAX_CLOSES && router.moves.insteadOfStuck(walk, rung, node) !== undefined
  if (!closes && !movesToPrimary) return

  connection.release(closes)
  throw new Reroute('new-incarnation')
}
