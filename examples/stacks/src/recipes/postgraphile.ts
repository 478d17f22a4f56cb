// PostGraphile 5 with row-level security. Each operation is a transaction, so queries need `deferBegin` as well as the opt-in.
import { createServer, type IncomingMessage } from 'node:http'
import express from 'express'
import { postgraphile } from 'postgraphile'
import { makePgService } from 'postgraphile/adaptors/pg'
import { grafserv } from 'postgraphile/grafserv/express/v4'
import { getOperationAST } from 'postgraphile/graphql'
import { PostGraphileAmberPreset } from 'postgraphile/presets/amber'
import { readYourWrites } from 'tidemark/express'
import { tidemark } from 'tidemark/postgres'
import { listen, options, user } from '../setup.js'

const { PRIMARY_URL, DRY_RUN } = process.env
const db = await tidemark({ primary: PRIMARY_URL!, ...options, deferBegin: true, useReplicas: !DRY_RUN, logger: console })

// PostGraphile accepts no batches, so an operation shares nothing with a mutation.
const queriesOnReplicas: GraphileConfig.Plugin = {
  name: 'QueriesOnReplicas',
  grafast: {
    middleware: {
      execute(next, { args }) {
        const isQuery = getOperationAST(args.document, args.operationName)?.operation === 'query'
        return isQuery ? db.withOptions({ guarantee: 'read-your-writes' }, next) : next()
      },
    },
  },
}

/** The policies of the schema `app` decide what these roles see. */
function settingsOf(request: IncomingMessage | undefined) {
  const name = request && user(request)
  return name ? { role: 'member', 'app.user': name } : { role: 'visitor' }
}

const graphile = postgraphile({
  extends: [PostGraphileAmberPreset],
  plugins: [queriesOnReplicas],
  pgServices: [makePgService({ pool: db.pool, schemas: ['app'] })],
  grafast: { context: ({ node }) => ({ pgSettings: settingsOf(node?.req) }) },
})
await graphile.getSchema()

const app = express()
const server = createServer(app)
app.use(readYourWrites(db))
await graphile.createServ(grafserv).addTo(app, server)

listen(server)
process.once('SIGTERM', () => server.close(() => db.close()))
