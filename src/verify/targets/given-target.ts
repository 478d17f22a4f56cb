import type { ToolEngine, VerifiedNode } from '../engines/tool-engine.ts'
import { LagInjector } from './lag-injector.ts'
import type { Target } from './target.ts'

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
export async function givenTarget({ nodes, balancedUrl, inject }: GivenCluster, engine: ToolEngine): Promise<Target> {
  const injector = inject ? await LagInjector.open(nodes, engine) : undefined
  return {
    engine,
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
