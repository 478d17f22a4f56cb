import type { Cluster, StartMysqlClusterOptions } from '../../testing/index.ts'
import { despiteConflicts } from '../despite-conflicts.ts'
import type { ToolEngine } from '../engines/tool-engine.ts'
import { Balancer } from './balancer.ts'
import { mostAdvancedReplica } from './most-advanced-replica.ts'
import type { Target } from './target.ts'

/**
 * Starts a new cluster for this run: a primary, two replicas, and a balancer in front of the replicas.
 * Throws the errors of `startCluster` or `startMysqlCluster`.
 */
export async function embeddedTarget(
  engine: ToolEngine,
  options: Pick<StartMysqlClusterOptions, 'signal' | 'apply'>,
): Promise<Target> {
  const cluster = await engine.startCluster({ ...options, replicas: 2 })
  try {
    // The first lag makes a MySQL replica connect anew, through this process. Under the run's load that would take seconds.
    for (const node of cluster.replicas) await cluster.lag(node, 1)
    await cluster.caughtUp()
    const balancer = await Balancer.listen(cluster.replicas.map(node => Number(new URL(cluster.url(node)).port)))
    const balancedUrl = new URL(cluster.url('replica-1'))
    balancedUrl.port = String(balancer.port)
    return {
      engine,
      nodes: cluster.nodes.map(name => ({ name, url: cluster.url(name) })),
      balancedUrl: balancedUrl.href,
      lag: {
        delay: (node, ms) => despiteConflicts(() => cluster.lag(node, ms)),
        pause: node => despiteConflicts(() => cluster.pause(node)),
        resume: node => despiteConflicts(() => cluster.resume(node)),
      },
      failOver: () => failOver(cluster),
      changed: [],
      async close() {
        await balancer.close()
        await cluster.close()
      },
    }
  } catch (error) {
    await cluster.close()
    throw error
  }
}

/** Crashes the primary and promotes a replica. Writes that the primary had not sent to a replica yet are lost. */
async function failOver(cluster: Cluster): Promise<void> {
  await cluster.kill(cluster.primary)
  await cluster.promote(await mostAdvancedReplica(cluster))
}
