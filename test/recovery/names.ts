/**
 * Addresses that steer only new connections, as DNS names do. Test servers differ by port, so a name is a port here.
 *
 * This process resolves a name when a socket connects. A relay would accept connections for a server that is down, and would
 * triple the process's socket traffic. Only other programs, such as PgBouncer, go through one.
 */
import { Socket } from 'node:net'
import { type TcpProxy, tcpProxy } from '../support/tcp-proxy.ts'

export class Names {
  readonly #resolvers = new Map<number, () => number>()
  readonly #relays: TcpProxy[] = []
  readonly #connect = Socket.prototype.connect

  constructor() {
    const connect = this.#connect
    const resolved = (target: unknown) => this.#resolved(target)

    Socket.prototype.connect = function (this: Socket, target: unknown, ...rest: unknown[]) {
      return Reflect.apply(connect, this, [resolved(target), ...rest])
    }
  }

  /** Returns the port of a new name. `resolve` gives the server's port for each connection. */
  async add(resolve: () => number): Promise<number> {
    const relay = await tcpProxy(resolve(), resolve)
    this.#relays.push(relay)
    this.#resolvers.set(relay.port, resolve)
    return relay.port
  }

  async close(): Promise<void> {
    Socket.prototype.connect = this.#connect
    await Promise.all(this.#relays.map(relay => relay.close()))
  }

  /** `target` is a port, options with a port, or the array of arguments that `net.connect` has marked as checked. */
  #resolved(target: unknown): unknown {
    if (Array.isArray(target)) return Object.assign(target, [this.#resolved(target[0])])
    if (typeof target === 'object' && target !== null && 'port' in target) return { ...target, port: this.#resolved(target.port) }
    return this.#resolvers.get(Number(target))?.() ?? target
  }
}
