import { randomInt } from 'node:crypto'
import { createServer } from 'node:net'

// These ports are below the range of local ports for outgoing connections. Inside that range, a client that keeps trying a
// stopped server could get the server's own port as its local port, and would connect to itself.
const LOWEST = 15_000
const HIGHEST = 32_000

/** A free TCP port of 127.0.0.1. Another process may take it before the caller binds to it. */
export async function freePort(): Promise<number> {
  for (;;) {
    const port = randomInt(LOWEST, HIGHEST)
    if (await canBind(port)) return port
  }
}

function canBind(port: number): Promise<boolean> {
  return new Promise(resolve => {
    const server = createServer()
    server.once('error', () => resolve(false))
    server.listen({ port, host: '127.0.0.1', exclusive: true }, () => server.close(() => resolve(true)))
  })
}
