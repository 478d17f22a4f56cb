// What all programs of this folder share. In each of them, the lines that end in "// sessions" are the glue for
// sessions. With GUARANTEE=latest you can delete those lines, and need no secret.
import type { IncomingMessage, Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { postgresTokenStore, tidemark } from 'tidemark/postgres'

const { PRIMARY_URL, REPLICA_URL, TIDEMARK_SECRET, GUARANTEE, TOKEN_STORE, PORT } = process.env

export const db = await tidemark({
  primary: PRIMARY_URL!,
  replicas: REPLICA_URL!.split(' '),
  ...(GUARANTEE === 'latest' ? { guarantee: 'latest' } : { secret: TIDEMARK_SECRET }),
  ...(TOKEN_STORE === 'postgres' && { store: postgresTokenStore() }),
})

export interface Photo {
  readonly id: number
  readonly author: string
  readonly caption: string
}

export async function addPhoto(author: string, caption: string): Promise<Photo> {
  const { rows } = await db.pool.query('insert into photos (author, caption) values ($1, $2) returning *', [author, caption])
  return rows[0]
}

export async function findPhoto(id: number): Promise<Photo | null> {
  const { rows } = await db.pool.query('select * from photos where id = $1', [id])
  return rows[0] ?? null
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
