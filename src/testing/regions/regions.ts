import type { Cluster } from '../cluster.ts'
import { checkWhole, MAX_MS, type TimeoutOption, timeoutOf } from '../cluster-options.ts'
import type { RegionNetwork } from './network.ts'
import { exchangeMarks } from './subscriptions.ts'

/** The URLs of a region's servers, for an application. */
export interface RegionAddresses {
  /** The present primary. */
  readonly primary: string
  readonly replicas: readonly string[]
}

/**
 * Several regions that accept writes. Each has a cluster of its own, and receives the writes of all others. Start them with
 * `startRegions`.
 *
 * Every method that takes the name of a region throws `ConfigurationError` for an unknown name.
 */
export class Regions<Name extends string = string> {
  readonly #network: RegionNetwork
  #closing: Promise<void> | undefined

  /** @internal */
  constructor(network: RegionNetwork) {
    this.#network = network
  }

  /** The names of all regions. */
  get names(): readonly Name[] {
    return [...this.#network.clusters.keys()] as Name[]
  }

  /** The region's cluster. You can kill its servers, promote its replicas and pause their replay, as in any cluster. */
  cluster(region: string): Cluster {
    return this.#network.cluster(region)
  }

  /**
   * The URLs of all servers, for an application in the region `from`. The URLs of this region's servers lead directly to them.
   * All other URLs lead through the simulated network between the two regions, with its delay and its partitions.
   *
   * A server's URL never changes, but its role does. After a promotion, call this method again.
   */
  async addresses(from: string): Promise<Readonly<Record<Name, RegionAddresses>>> {
    const addresses = {} as Record<Name, RegionAddresses>
    for (const region of this.names) {
      const { primary, replicas } = this.cluster(region)
      const url = (node: string) => this.#network.url(from, region, node)
      addresses[region] = { primary: await url(primary), replicas: await Promise.all(replicas.map(url)) }
    }
    return addresses
  }

  /**
   * Makes each round trip between two regions take `ms` milliseconds, half of it in each direction. 0 ends the delay. The delay
   * applies to replication and to the URLs of `addresses`.
   */
  async distance(a: string, b: string, ms: number): Promise<void> {
    checkWhole('distance', ms, 'milliseconds', [0, MAX_MS])
    for (const route of this.#network.routes(a, b)) route.distance(ms)
  }

  /**
   * Simulates a network partition between two regions, until `heal`. All data between them are lost, in both directions.
   * Connections stay open and get no answer, as in a real partition. Each region keeps working on its own.
   */
  async partition(a: string, b: string): Promise<void> {
    for (const route of this.#network.routes(a, b)) route.break()
  }

  /** Partitions a region from all others. */
  async unplug(region: string): Promise<void> {
    for (const route of this.#network.routes(region)) route.break()
  }

  /**
   * Ends partitions: all of them, those of one region, or the one between two regions. The delays of `distance` stay.
   * Connections that have lost data are reset. Replication then continues where it stopped.
   */
  async heal(a?: string, b?: string): Promise<void> {
    const regions = [a, b].filter(region => region !== undefined)
    for (const route of this.#network.routes(...regions)) route.heal()
  }

  /**
   * Waits until the primary of every region has applied all that the other regions had committed before this call. If the
   * replicas of a region must have the writes too, call `caughtUp` of its cluster afterwards.
   */
  async caughtUp(options: TimeoutOption = {}): Promise<void> {
    await exchangeMarks(this.#network.clusters, timeoutOf('caughtUp()', options))
  }

  /** Stops all servers and the network between them, and removes their files. Idempotent. */
  close(): Promise<void> {
    this.#closing ??= this.#network.close()
    return this.#closing
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close()
  }
}
