// The schema of yoga.ts and apollo.ts. Its resolvers know nothing of sessions.
import DataLoader from 'dataloader'
import { db, type Photo } from '../common.js'

export const typeDefs = `
  type Photo { id: Int!, caption: String! }
  type Query { photo(id: Int!): Photo, mayEdit: Boolean! }
  type Mutation { tag(id: Int!, tag: String!): Photo }
`

/** All operations of a request share the loader and the lookup of the user. */
export interface Context {
  readonly photos: DataLoader<number, Photo | null>
  mayEdit(): Promise<boolean>
}

const contexts = new WeakMap<object, Context>()

/** The programs take `user` from a header, which stands in for a login. */
export function contextOf(request: object, user: string | null | undefined): Context {
  let lookup: Promise<boolean> | undefined
  const context = contexts.get(request) ?? { photos: new DataLoader(findPhotos), mayEdit: () => (lookup ??= isEditor(user)) }
  contexts.set(request, context)
  return context
}

async function findPhotos(ids: readonly number[]): Promise<(Photo | null)[]> {
  const { rows } = await db.pool.query<Photo>('select * from photos where id = any($1)', [ids])
  return ids.map(id => rows.find(photo => photo.id === id) ?? null)
}

async function isEditor(user: string | null | undefined): Promise<boolean> {
  const { rowCount } = await db.pool.query('select from editors where name = $1', [user])
  return rowCount === 1
}

export const resolvers = {
  Query: {
    photo: (_: unknown, { id }: { id: number }, { photos }: Context) => photos.load(id),
    mayEdit: (_: unknown, _args: unknown, { mayEdit }: Context) => mayEdit(),
  },
  Mutation: {
    /** Reads, changes and writes, as an ORM's `save()` does. A stale read would erase the tags of others. */
    async tag(_: unknown, { id, tag }: { id: number; tag: string }, { photos, mayEdit }: Context) {
      if (!(await mayEdit())) return null

      const photo = await photos.load(id)
      if (photo === null) return null
      const caption = `${photo.caption} #${tag}`
      await db.pool.query('update photos set caption = $2 where id = $1', [id, caption])
      photos.clear(id)
      return { id, caption }
    },
  },
}
