import type { Driver } from '../engines/postgres/driver/driver.js'
import { LagInjector } from './lag-injector.js'
import type { Target, VerifiedNode } from './target.js'

export interface GivenCluster {
  readonly nodes: readonly VerifiedNode[]
  readonly balancedUrl?: string | undefined
  /** Whether the run may make the replicas lag. */
  readonly inject: boolean
}

/**
 * Prepares an existing cluster for a verification run. The run changes the servers only with `inject`. Throws `VerifyError`
 * if the database user lacks the rights for that.
 */
export async function givenTarget({ nodes, balancedUrl, inject }: GivenCluster, driver: Driver): Promise<Target> {
  const injector = inject ? await LagInjector.open(nodes, driver) : undefined
  return {
    nodes,
    balancedUrl,
    lag: injector,
    failOver: undefined,
    get changed() {
      return injector?.changed ?? []
    },
    close: async () => injector?.close(),
  }
}
