// Apollo Server. Replicas serve queries, although they come by POST. Mutations read `latest`.
import { createServer } from 'node:http'
import { ApolloServer, type ApolloServerPlugin } from '@apollo/server'
import { expressMiddleware } from '@as-integrations/express5'
import express from 'express'
import { readYourWrites } from 'tidemark/express'
import { db, listen } from '../common.js'
import { type Context, isEditor, resolvers, typeDefs } from './graphql-schema.js'

const app = express()
app.use('/graphql', readYourWrites(db, { guarantee: 'read-your-writes' }))

const latestInMutations: ApolloServerPlugin = {
  requestDidStart: async () => ({
    async didResolveOperation({ operation }) {
      if (operation?.operation === 'mutation') db.currentSession?.setGuarantee('latest')
    },
  }),
}

/** Runs before the plugin, so it must ask for the primary itself. A header stands in for a login. */
async function contextOf(user: string | null | undefined): Promise<Context> {
  const mayEdit = await db.background.run(() => isEditor(user))
  return { mayEdit }
}

const apollo = new ApolloServer<Context>({ typeDefs, resolvers, plugins: [latestInMutations], allowBatchedHttpRequests: true })
await apollo.start()
app.use('/graphql', express.json(), expressMiddleware(apollo, { context: ({ req }) => contextOf(req.get('x-user')) }))

listen(createServer(app))
