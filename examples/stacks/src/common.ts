// What all programs of this folder share. In each of them, the lines that end in "// sessions" are the glue for
// sessions. With GUARANTEE=latest you can delete those lines, and need no secret.
import { postgresTokenStore, tidemark } from 'tidemark/postgres'
import { options } from './setup.js'

export { listen, user } from './setup.js'

const { PRIMARY_URL, TOKEN_STORE } = process.env

export const db = await tidemark({
  primary: PRIMARY_URL!,
  ...options,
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
