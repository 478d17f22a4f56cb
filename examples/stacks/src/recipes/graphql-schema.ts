// The schema of yoga.ts and apollo.ts. Its resolvers know nothing of sessions.
import { db, findPhoto } from '../common.js'

export const typeDefs = `
  type Photo { id: Int!, caption: String! }
  type Query { photo(id: Int!): Photo }
  type Mutation { tag(id: Int!, tag: String!): Photo }
`

export interface Context {
  readonly mayEdit: boolean
}

/** The programs take `user` from a header, which stands in for a login. */
export async function contextOf(user: string | null | undefined): Promise<Context> {
  const { rowCount } = await db.pool.query('select from editors where name = $1', [user])
  return { mayEdit: rowCount === 1 }
}

export const resolvers = {
  Query: {
    photo: (_: unknown, { id }: { id: number }) => findPhoto(id),
  },
  Mutation: {
    /** Reads, changes and writes, as an ORM's `save()` does. An old read would erase the tags of others. */
    async tag(_: unknown, { id, tag }: { id: number; tag: string }, { mayEdit }: Context) {
      if (!mayEdit) return null

      const photo = await findPhoto(id)
      if (photo === null) return null
      const caption = `${photo.caption} #${tag}`
      await db.pool.query('update photos set caption = $2 where id = $1', [id, caption])
      return { id, caption }
    },
  },
}
