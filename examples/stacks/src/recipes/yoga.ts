// GraphQL Yoga. Replicas serve queries, although they come by POST. Mutations and `context` read from the primary.
import { createServer } from 'node:http'
import express from 'express'
import { getOperationAST } from 'graphql'
import { createSchema, createYoga, type Plugin } from 'graphql-yoga'
import { readYourWrites } from 'tidemark/express'
import { db, listen } from '../common.js'
import { type Context, contextOf, resolvers, typeDefs } from './graphql-schema.js'

const app = express()
app.use(readYourWrites(db))

const queriesOnReplicas: Plugin = {
  onExecute({ args, executeFn, setExecuteFn }) {
    const isQuery = getOperationAST(args.document, args.operationName)?.operation === 'query'
    if (isQuery) setExecuteFn(args => db.withOptions({ guarantee: 'read-your-writes' }, () => executeFn(args)))
  },
}

const yoga = createYoga({
  schema: createSchema<Context>({ typeDefs, resolvers }),
  context: ({ request }) => contextOf(request.headers.get('x-user')),
  plugins: [queriesOnReplicas],
  batching: true,
})
app.use('/graphql', yoga.requestListener)

listen(createServer(app))
