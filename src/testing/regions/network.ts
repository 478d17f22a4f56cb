import { ConfigurationError } from '../../core/support/errors.ts'
import type { Cluster } from '../cluster.ts'
import type { TargetPort } from '../network/link.ts'
import { Route } from './route.ts'

/** The regions of a test, and the network between them. */
export class RegionNetwork {
  readonly clusters: ReadonlyMap<string, Cluster>
  /** One route for each pair of regions. */
  readonly #routes: readonly { readonly ends: readonly string[]; readonly route: Route }[]

  constructor(clusters: ReadonlyMap<string, Cluster>) {
    this.clusters = clusters
    const names = [...clusters.keys()]
    this.#routes = names.flatMap((a, i) => names.slice(i + 1).map(b => ({ ends: [a, b], route: new Route() })))
  }

  cluster(region: string): Cluster {
    const cluster = this.clusters.get(region)
    if (cluster) return cluster
    throw new ConfigurationError(`There is no region "${region}"; there are ${[...this.clusters.keys()].join(', ')}.`)
  }

  /**
   * The network routes between regions. Without arguments: all routes. With one region: all routes of this region. With two
   * regions: the route between them.
   */
  routes(...regions: readonly string[]): Route[] {
    for (const region of regions) this.cluster(region)
    if (regions.length === 2 && regions[0] === regions[1]) {
      throw new ConfigurationError(`There is no network between "${regions[0]}" and itself. Name two regions.`)
    }
    return this.#routes.filter(({ ends }) => regions.every(region => ends.includes(region))).map(({ route }) => route)
  }

  /** The URL of a server for clients in the region `from`. */
  async url(from: string, to: string, node: string): Promise<string> {
    const url = this.cluster(to).url(node)
    if (from === to) return url
    return this.#through(from, to, node, url, () => portOf(url))
  }

  /**
   * The URL by which the region `from` subscribes to the writes of the region `to`. It always leads to the present primary of
   * `to`. Each new connection waits until `ready` resolves.
   */
  async subscriptionUrl(from: string, to: string, ready: (cluster: Cluster) => Promise<void>): Promise<string> {
    const cluster = this.cluster(to)
    const present = () => cluster.url(cluster.primary, { direct: true })
    return this.#through(from, to, 'subscription', present(), async () => {
      await ready(this.cluster(from))
      return portOf(present())
    })
  }

  async close(): Promise<void> {
    await Promise.all([...this.routes().map(route => route.close()), ...[...this.clusters.values()].map(each => each.close())])
  }

  async #through(from: string, to: string, name: string, url: string, target: TargetPort): Promise<string> {
    const [route] = this.routes(from, to)
    const through = new URL(url)
    through.port = String(await route!.port(`${from} to ${to}: ${name}`, target))
    return through.href
  }
}

function portOf(url: string): number {
  return Number(new URL(url).port)
}
