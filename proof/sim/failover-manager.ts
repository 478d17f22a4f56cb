/** A simulated failover manager, which routers use as their authority. It never lies, but its answer may be outdated on arrival. */
import type { Authority } from '../../src/core/cluster/authority.ts'
import type { Cluster } from '../../src/core/cluster/cluster.ts'
import type { SimulatedCluster } from '../simulated/cluster.ts'

const ANSWER_MS = 2
/** Longer than a failover takes, and shorter than the router's time-out. */
const SLOW_MS = 400

/** The authority of one process. */
export interface WatchedAuthority extends Authority {
  /** Checks rule 8: the process takes only the server for its primary that the authority's last answer has named. */
  watch(cluster: Cluster, broken: (how: string) => void): void
}

export class FailoverManager {
  trouble: 'slow' | 'fails' | 'hangs' | undefined
  readonly #cluster: SimulatedCluster

  constructor(cluster: SimulatedCluster) {
    this.#cluster = cluster
  }

  authority(): WatchedAuthority {
    // A process follows an answer only after it has found the server. Until then, the answer before it stands.
    let named: readonly string[] = []
    const ask: Authority['ask'] = async signal => {
      const id = await this.#answer()
      if (!signal.aborted) named = [...named.slice(-1), id]
      return { name: id, isAt: node => node.id === id }
    }
    const watch: WatchedAuthority['watch'] = (cluster, broken) => {
      let last: string | undefined
      const look = () => {
        const id = cluster.primary?.id
        if (id !== undefined && id !== last && !named.includes(id)) broken(`the authority has not named ${id}`)
        last = id
      }
      look()
      cluster.onChange(look)
    }
    return { name: 'the failover manager', ask, watch }
  }

  async #answer(): Promise<string> {
    const { trouble } = this
    const { primary, simulation } = this.#cluster
    if (trouble === 'hangs') return new Promise(() => {})
    await simulation.sleep(trouble === 'slow' ? SLOW_MS : ANSWER_MS)
    if (trouble === 'fails' || primary === undefined) throw new Error('no member is the leader')
    return primary.id
  }
}
