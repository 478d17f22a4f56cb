// Apollo Server. Replicas serve queries, although they come by POST. Mutations read `latest`.
import { createServer } from 'node:http'
import { ApolloServer, type ApolloServerPlugin } from '@apollo/server'
import { expressMiddleware } from '@as-integrations/express5'
import express from 'express'
import { readYourWrites } from 'tidemark/express'
import { db, listen } from '../common.js'
import { resolvers, typeDefs } from './graphql-schema.js'

const app = express()
app.use('/graphql', readYourWrites(db, { guarantee: 'read-your-writes' }))

const latestInMutations: ApolloServerPlugin = {
  requestDidStart: async () => ({
    async didResolveOperation({ operation }) {
      if (operation?.operation === 'mutation') db.currentSession?.setGuarantee('latest')
    },
  }),
}

const apollo = new ApolloServer({ typeDefs, resolvers, plugins: [latestInMutations], allowBatchedHttpRequests: true })
await apollo.start()
app.use('/graphql', express.json(), expressMiddleware(apollo))

listen(createServer(app))
