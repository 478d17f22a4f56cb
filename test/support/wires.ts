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
   * Runs `work`. If it sends the text `first-sent` to `node`, that connection gets no answers until it has carried `last-sent`,
   * too. `meanwhile` runs before the answers pass, and gets the socket to the server.
   */
  async inOneTrip<T>(node: string, work: () => Promise<T>, meanwhile?: (socket: Socket) => unknown): Promise<T> {
    const proxy = this.#proxies.get(node)!
    let held: Socket | undefined
    let sent = ''
    proxy.onRequest = (chunk, socket) => {
      if (held === undefined && chunk.includes('first-sent')) held = socket.pause()
      if (socket === held) sent += chunk.toString('latin1')
    }

    let hasEnded = false
    const working = work()
    void Promise.allSettled([working]).then(() => (hasEnded = true))
    try {
      await until(() => hasEnded || sent.includes('last-sent'), 'the last statement is sent before the first is answered')
      if (held !== undefined) await meanwhile?.(held)
    } finally {
      proxy.onRequest = undefined
      held?.resume()
    }
    return await working
  }

  async close(): Promise<void> {
    await Promise.all(this.#proxies.values().map(proxy => proxy.close()))
  }
}
