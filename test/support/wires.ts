/** Shows that statements share a round trip, independently of the machine's speed. */
import type { Socket } from 'node:net'
import type { Cluster } from '../../src/testing/index.ts'
import { portOf, withPort } from './database.ts'
import { type TcpProxy, tcpProxy } from './tcp-proxy.ts'
import { until } from './until.ts'

/** Stands before each server of a cluster. */
export class Wires {
  readonly urls: Record<string, string> = {}
  readonly #proxies = new Map<string, TcpProxy>()

  static async before(cluster: Cluster): Promise<Wires> {
    const wires = new Wires()
    for (const node of cluster.nodes) {
      const proxy = await tcpProxy(portOf(cluster.url(node)))
      wires.#proxies.set(node, proxy)
      wires.urls[node] = withPort(cluster.url(node), proxy.port)
    }
    return wires
  }

  /**
   * Resolves to the result of `work` once it has sent the texts `first-sent` and `last-sent` to `node` in one go. It is repeated
   * until then, because a late check of the catalog or a lagging replica rightly separates them. `meanwhile` runs before their
   * answers pass, and gets the socket to the server.
   */
  async inOneTrip<T>(node: string, work: () => Promise<T>, meanwhile?: (socket: Socket) => unknown): Promise<T> {
    const proxy = this.#proxies.get(node)!
    let holding: Promise<unknown> | undefined
    proxy.onRequest = (chunk, socket) => {
      if (holding !== undefined || !chunk.includes('first-sent') || !chunk.includes('last-sent')) return
      holding = Promise.try(() => meanwhile?.(socket.pause())).finally(() => socket.resume())
    }

    let result!: T
    try {
      await until(async () => {
        result = await work()
        return holding !== undefined
      }, `${node} gets the statements in one trip`)
      await holding
    } finally {
      proxy.onRequest = undefined
    }
    return result
  }

  async close(): Promise<void> {
    await Promise.all(this.#proxies.values().map(proxy => proxy.close()))
  }
}
