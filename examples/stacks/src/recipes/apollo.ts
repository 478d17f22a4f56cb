// Apollo Server. Replicas serve queries, although they come by POST. A request with a mutation reads from the primary.
import { createServer } from 'node:http'
import { ApolloServer } from '@apollo/server'
import { expressMiddleware } from '@as-integrations/express5'
import express from 'express'
import { getOperationAST, parse } from 'graphql'
import { readYourWrites } from 'tidemark/express'
import { db, listen } from '../common.js'
import { type Context, contextOf, resolvers, typeDefs } from './graphql-schema.js'

const apollo = new ApolloServer<Context>({ typeDefs, resolvers, allowBatchedHttpRequests: true })
await apollo.start()
const handle = expressMiddleware(apollo, { context: ({ req }) => contextOf(req.get('x-user')) })

/** False for an invalid operation, which Apollo reports, and for a persisted query that comes without its text. */
function isQuery(operation: { query: string; operationName?: string }): boolean {
  try {
    return getOperationAST(parse(operation.query), operation.operationName)?.operation === 'query'
  } catch {
    return false
  }
}

const app = express()
app.use(readYourWrites(db))

// Apollo's plugins cannot wrap the execution, and a batch shares its `context`. So a request opts in as a whole.
app.use('/graphql', express.json(), (req, res, next) => {
  const execute = () => handle(req, res, next)
  const hasOnlyQueries = [req.body].flat().every(isQuery)
  return hasOnlyQueries ? db.withOptions({ guarantee: 'read-your-writes' }, execute) : execute()
})

listen(createServer(app))
