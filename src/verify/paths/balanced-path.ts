import type { Path } from '../path.ts'
import type { PathContext } from './path-context.ts'
import { sessionClient } from './session-client.ts'

/** Creates the test path that reads through a load balancer. Resolves to `undefined` if the cluster has none. */
export async function balancedPath({ target, routers, scratch }: PathContext): Promise<Path | undefined> {
  const { balancedUrl, nodes } = target
  if (balancedUrl === undefined) return undefined
  const primary = nodes.filter(({ name }) => routers.isPrimary(name))
  const db = await routers.add({
    nodes: [...primary, { name: 'balanced', url: balancedUrl, balanced: true }],
    // Short lifetimes make new connections, which the balancer sends to other replicas.
    pool: { maxLifetimeSeconds: 5 },
  })
  return { name: 'balanced address', client: () => sessionClient(db.session(), scratch) }
}
