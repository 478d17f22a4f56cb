import type { Socket } from 'node:net'
import { Flow, type FlowConditions } from './flow.ts'

/** How a simulated network treats the data in each direction: the client's requests, and the server's answers. */
export interface LinkConditions {
  readonly requests: FlowConditions
  readonly answers: FlowConditions
}

/**
 * A client's connection through a link (a proxy that simulates network faults), and the link's own connection to the
 * server. While the link drops all data (`halfOpen`), it does not connect new clients to the server. Their
 * connections stay open without an answer.
 */
export class LinkConnection {
  readonly #sockets: readonly Socket[]
  readonly #flows: readonly Flow[]
  readonly #isSwallowing: () => boolean
  /** Whether one end has closed and the other end does not know. */
  #torn = false

  constructor(client: Socket, server: Socket | undefined, conditions: () => LinkConditions, onGone: () => void) {
    this.#isSwallowing = () => conditions().requests.swallow
    this.#sockets = server ? [client, server] : [client]
    for (const socket of this.#sockets) {
      socket.setNoDelay(true)
      socket.unref()
      // `close` follows and is handled below.
      socket.on('error', () => undefined)
      socket.on('close', hadError => {
        this.#ended(hadError)
        if (this.#sockets.every(each => each.destroyed)) onGone()
      })
    }

    if (server) {
      const requests = new Flow(client, server, () => conditions().requests)
      this.#flows = [requests, new Flow(server, client, () => conditions().answers)]
    } else {
      this.#torn = true
      this.#flows = []
      client.resume()
    }
  }

  /** Whether data was lost. The connection must then be reset, since one side would miss something. */
  get damaged(): boolean {
    return this.#torn || this.#flows.some(flow => flow.lost)
  }

  changed(): void {
    for (const flow of this.#flows) flow.changed()
  }

  /** Resets both ends. Data in flight is lost. */
  destroy(): void {
    for (const flow of this.#flows) flow.stop()
    for (const socket of this.#sockets) if (!socket.destroyed) reset(socket)
  }

  /**
   * Called when one end of the connection has closed. After an error, this resets the other end at once, except
   * during `halfOpen`. After a normal close, `Flow` closes the other end behind the last data.
   */
  #ended(hadError: boolean): void {
    if (!hadError) return
    if (this.#isSwallowing()) this.#torn = true
    else this.destroy()
  }
}

/**
 * Resets a socket. A socket that is already sending the end of its stream is closed without a reset. libuv would
 * refuse the reset, and Node would then never emit `close` and never let the process end.
 */
function reset(socket: Socket): void {
  if (socket.writableEnded && !socket.writableFinished) socket.destroy()
  else socket.resetAndDestroy()
}
