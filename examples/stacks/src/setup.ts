// The options and the HTTP helpers of this folder's programs. It opens no database.
import type { IncomingMessage, Server } from 'node:http'
import type { AddressInfo } from 'node:net'

const { REPLICA_URL, TIDEMARK_SECRET, GUARANTEE, PORT } = process.env

export const options = {
  replicas: REPLICA_URL!.split(' '),
  ...(GUARANTEE !== 'latest' && { guarantee: 'read-your-writes' as const, secret: TIDEMARK_SECRET }),
}

/** Replace this with your authentication. An empty text means: no user. */
export function user(request: IncomingMessage): string {
  return request.headers['x-user']?.toString() ?? ''
}

export function listen(server: Server): void {
  server.listen(Number(PORT ?? 3000), '127.0.0.1', () => {
    console.log(`Listening on http://127.0.0.1:${(server.address() as AddressInfo).port}`)
  })
}
