/** Adds nodes to a cluster, and changes their roles. */
import { rm } from 'node:fs/promises'
import { ConfigurationError } from '../../core/support/errors.js'
import { type ClusterNodes, follow } from '../cluster-nodes.js'
import { until } from '../until.js'
import { cloneRunning } from './cluster-files.js'
import { PostgresServer } from './postgres-server.js'

export async function promote(nodes: ClusterNodes, node: string, repoint: boolean, timeoutMs: number): Promise<void> {
  const promoted = nodes.replica(node)
  await nodes.connected(promoted, timeoutMs, async connection => {
    await connection.query('select pg_promote(wait => false)')
    const isPrimary = async () =>
      (await connection.query<{ done: boolean }>('select not pg_is_in_recovery() as done'))[0]?.done === true
    await until(isPrimary, { timeoutMs, describe: () => `"${node}" was the primary` })
  })
  nodes.primary = node
  nodes.replicas.delete(node)
  promoted.settings.clear()
  if (repoint) followPromoted(nodes, promoted)
  await nodes.rolesChanged(timeoutMs)
}

function followPromoted(nodes: ClusterNodes, promoted: PostgresServer): void {
  for (const [name, replication] of nodes.replicas) {
    // A replica that streams from the promoted node, or from another replica, follows the new primary through its upstream.
    const { upstream } = replication
    if (upstream === promoted || nodes.replicas.has(upstream.name)) continue
    nodes.replicate(name, { ...replication, upstream: promoted })
  }
}

export async function addReplica(nodes: ClusterNodes, from: string | undefined, timeoutMs: number): Promise<string> {
  const primary = nodes.runningServer(nodes.primary)
  const upstream = from === undefined || from === nodes.primary ? primary : nodes.replica(from)
  const server = new PostgresServer(nodes.nextReplica(), nodes.parts.environment)
  await copyAndStart(nodes, server, upstream, timeoutMs)
  return server.name
}

export async function rejoin(nodes: ClusterNodes, node: string, timeoutMs: number): Promise<void> {
  const server = nodes.server(node)
  if (node === nodes.primary) {
    throw new ConfigurationError(`rejoin: "${node}" is the primary, and there is no other to follow. Promote a replica first.`)
  }
  const primary = nodes.runningServer(nodes.primary)
  // The data directory is deleted next, so a clean shutdown would be a waste of time.
  await server.shutDown('immediate', { timeoutMs })
  await rm(server.dataDirectory, { recursive: true, force: true, maxRetries: 5, retryDelay: 50 })
  server.settings.clear()
  await copyAndStart(nodes, server, primary, timeoutMs)
}

/**
 * Makes a server a new replica that streams from `upstream`. Its data is always a copy of the primary's, since the
 * backup of a replica begins only after the primary's next checkpoint.
 */
async function copyAndStart(
  nodes: ClusterNodes,
  server: PostgresServer,
  upstream: PostgresServer,
  timeoutMs: number,
): Promise<void> {
  const { environment, password } = nodes.parts
  const primary = nodes.runningServer(nodes.primary)
  follow(server, upstream, password)
  await nodes.connected(primary, timeoutMs, connection =>
    cloneRunning(primary.dataDirectory, server.dataDirectory, connection, environment),
  )
  await server.start({ timeoutMs })
  await nodes.add(server, upstream)
  await nodes.rolesChanged(timeoutMs)
}
