/**
 * TCP ports of 127.0.0.1 that stay with their owner while nothing listens on them.
 *
 * A stopped server leaves its port free. If a cluster in another process took it, the stopped server's clients would reach
 * a stranger, and the server could not start again. Listening in its place would not do: a stopped server must refuse
 * connections. So the owner binds the UDP port of the same number, and nobody takes a TCP port without that one. The
 * operating system ends such a reservation with its process. Programs that do not use this class know nothing of it.
 */
import { randomInt } from 'node:crypto'
import { createSocket, type Socket } from 'node:dgram'
import { once } from 'node:events'
import { createServer } from 'node:net'

const HOST = '127.0.0.1'
// These ports are below the range of local ports for outgoing connections. Inside that range, a client that keeps trying a
// stopped server could get the server's own port as its local port, and would connect to itself.
const LOWEST = 15_000
const HIGHEST = 32_000

export class ReservedPorts {
  readonly #sockets: Socket[] = []

  /** Reserves a port that is free. The reservation does not keep the process alive. */
  async reserveAny(): Promise<number> {
    for (;;) {
      const port = randomInt(LOWEST, HIGHEST)
      if (await this.reserve(port)) return port
    }
  }

  /** Resolves to false if the port is reserved or in use. */
  async reserve(port: number): Promise<boolean> {
    const socket = createSocket('udp4').unref()
    const isFree = !(await isHeldByOther(socket, port)) && (await canListen(port))

    if (isFree) this.#sockets.push(socket)
    else socket.close()
    return isFree
  }

  releaseAll(): void {
    for (const socket of this.#sockets.splice(0)) socket.close()
  }
}

/** Binds the socket if it can. A sandbox that forbids UDP still gets its ports, without a reservation. */
async function isHeldByOther(socket: Socket, port: number): Promise<boolean> {
  try {
    const bound = once(socket, 'listening')
    socket.bind({ port, address: HOST, exclusive: true })
    await bound
    return false
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EADDRINUSE'
  }
}

function canListen(port: number): Promise<boolean> {
  return new Promise(resolve => {
    const server = createServer()
    server.once('error', () => resolve(false))
    server.listen({ port, host: HOST, exclusive: true }, () => server.close(() => resolve(true)))
  })
}
