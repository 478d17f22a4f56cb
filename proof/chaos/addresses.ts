/** An address for each node that can be pointed at another server, like a DNS name. Open connections stay where they are. */
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net'
import type { Cluster } from '../../src/testing/cluster.ts'

interface Address {
  /** The node whose server new connections reach. */
  leadsTo: () => string
  readonly server: Server
  readonly sockets: Set<Socket>
}

export class Addresses {
  readonly #cluster: Cluster
  readonly #byNode = new Map<string, Address>()

  constructor(cluster: Cluster) {
    this.#cluster = cluster
  }

  /** Opens an address, and returns its URL. By default it leads to the node of its name. */
  async open(node: string, leadsTo = () => node): Promise<string> {
    const server = createServer({ noDelay: true }, client => this.#forward(client, address))
    const address: Address = { leadsTo, server, sockets: new Set() }
    this.#byNode.set(node, address)
    await once(server.listen(0, '127.0.0.1'), 'listening')
    return Object.assign(new URL(this.#cluster.url(leadsTo())), { port: (server.address() as AddressInfo).port }).href
  }

  /** From now on, each of the two addresses leads where the other one did. */
  swap(one: string, other: string): void {
    const [a, b] = [this.#byNode.get(one)!, this.#byNode.get(other)!]
    ;[a.leadsTo, b.leadsTo] = [b.leadsTo, a.leadsTo]
  }

  /** From now on, the address `name` leads to `node`. */
  point(name: string, node: string): void {
    this.#byNode.get(name)!.leadsTo = () => node
  }

  /** Closes the connections that were made through this address. */
  disconnect(node: string): void {
    for (const socket of this.#byNode.get(node)!.sockets) socket.destroy()
  }

  close(): void {
    for (const [node, { server }] of this.#byNode) {
      server.close()
      this.disconnect(node)
    }
  }

  #forward(client: Socket, { leadsTo, sockets }: Address): void {
    const { hostname, port } = new URL(this.#cluster.url(leadsTo()))
    const server = connect({ host: hostname, port: Number(port), noDelay: true })
    sockets.add(client)
    client.on('close', () => sockets.delete(client))
    for (const [from, to] of [
      [client, server],
      [server, client],
    ] as const) {
      // An error closes the socket. The other side still gets what has arrived before.
      from.on('error', () => {})
      from.on('close', () => to.destroySoon())
      from.pipe(to)
    }
  }
}
