// GraphQL Yoga. Replicas serve queries, although they come by POST. Mutations read `latest`.
import { createServer } from 'node:http'
import express from 'express'
import { getOperationAST } from 'graphql'
import { createSchema, createYoga, type Plugin } from 'graphql-yoga'
import { readYourWrites } from 'tidemark/express'
import { db, listen } from '../common.js'
import { type Context, isEditor, resolvers, typeDefs } from './graphql-schema.js'

const app = express()
app.use('/graphql', readYourWrites(db, { guarantee: 'read-your-writes' }))

const latestInMutations: Plugin = {
  onExecute({ args }) {
    const operation = getOperationAST(args.document, args.operationName)
    if (operation?.operation === 'mutation') db.currentSession?.setGuarantee('latest')
  },
}

/** Runs before the plugin, so it must ask for the primary itself. A header stands in for a login. */
async function contextOf(user: string | null | undefined): Promise<Context> {
  const mayEdit = await db.background.run(() => isEditor(user))
  return { mayEdit }
}

const yoga = createYoga({
  schema: createSchema<Context>({ typeDefs, resolvers }),
  context: ({ request }) => contextOf(request.headers.get('x-user')),
  plugins: [latestInMutations],
  batching: true,
})
app.use('/graphql', yoga.requestListener)

listen(createServer(app))
