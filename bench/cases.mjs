// Runs the operations of operations.mjs in this process, for profile.mjs and trace.mjs.
import knex from 'knex'
import pg from 'pg'
import { attach } from 'tidemark/knex'
import { tidemark } from 'tidemark/postgres'
import { startCluster } from 'tidemark/testing'
import { KNEX_OPERATIONS, OPERATIONS, POOL, SCHEMA } from './operations.mjs'

const SESSIONS = { guarantee: 'read-your-writes', secret: 'a secret for benchmarks only' }

/** The options for `parseArgs()` that choose how an operation is sent. */
export const CHOICES = { knex: { type: 'boolean' }, sessions: { type: 'boolean' }, plain: { type: 'boolean' } }

const WITH_POOL = {
  operations: OPERATIONS,
  openPlain(connectionString, stack) {
    return stack.adopt(new pg.Pool({ ...POOL, connectionString }), pool => pool.end())
  },
  async open(primary, options, stack) {
    const db = stack.use(await tidemark({ primary, pool: POOL, ...options }))
    return { db, client: db.pool }
  },
}

const WITH_KNEX = {
  operations: KNEX_OPERATIONS,
  openPlain(connection, stack) {
    return stack.adopt(knex({ client: 'pg', connection, pool: { min: 0, max: POOL.max } }), orm => orm.destroy())
  },
  async open(primary, options, stack) {
    const client = this.openPlain(primary, stack)
    return { db: await attach(client, options), client }
  },
}

/**
 * Starts a cluster, and calls `use` with a function that runs the operation once. By default it runs on `db.pool` with default
 * options. `sessions` gives each run a new session, and `plain` leaves Tidemark out.
 */
export async function withOperation(name, choices, use) {
  const kind = choices.knex ? WITH_KNEX : WITH_POOL
  if (!Object.hasOwn(kind.operations, name)) {
    console.error(`There is no operation "${name}". Choose one of ${Object.keys(kind.operations).join(', ')}.`)
    process.exit(2)
  }
  const [node, run] = kind.operations[name]

  await using stack = new AsyncDisposableStack()
  const cluster = stack.use(await startCluster({ replicas: 1 }))
  await cluster.query('primary', SCHEMA)
  await cluster.caughtUp()

  if (choices.plain) {
    const client = kind.openPlain(cluster.url(node), stack)
    return await use(() => run(client))
  }

  const options = { replicas: [cluster.url('replica-1')], ...(choices.sessions && SESSIONS) }
  const { db, client } = await kind.open(cluster.url('primary'), options, stack)
  const send = operation => (choices.sessions ? db.session().run(() => operation(client)) : operation(client))

  // Until Tidemark has looked the tables up, the primary serves all reads.
  const [, read] = kind.operations.read
  await send(run)
  while (!(db.stats().reads.byRung.replica > 0)) await send(read)
  return await use(() => send(run))
}
