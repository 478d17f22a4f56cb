// Runs the operations of operations.mjs in this process, for profile.mjs and trace.mjs.
import pg from 'pg'
import { tidemark } from '../dist/engines/postgres/index.js'
import { startCluster } from '../dist/testing/index.js'
import { OPERATIONS, POOL, SCHEMA } from './operations.mjs'

/** Starts a cluster, and calls `use` with it and with `{ name: [on pg's pool, on db.pool in a new session] }`. */
export async function withPaths(use) {
  const cluster = await startCluster({ replicas: 1 })
  const plain = Object.fromEntries(
    cluster.nodes.map(name => [name, new pg.Pool({ ...POOL, connectionString: cluster.url(name) })]),
  )
  let db
  try {
    await cluster.query('primary', SCHEMA)
    await cluster.caughtUp()
    const nodes = cluster.nodes.map(name => ({ name, url: cluster.url(name) }))
    db = await tidemark({ guarantee: 'read-your-writes', nodes, pool: POOL, secret: 'a secret for benchmarks only' })
    const pathOf = ([node, run]) => [() => run(plain[node]), () => db.session().run(() => run(db.pool))]
    const paths = Object.fromEntries(Object.entries(OPERATIONS).map(([name, operation]) => [name, pathOf(operation)]))
    // Until Tidemark has looked the tables up, the primary serves all reads.
    while (!(db.stats().reads.byRung.replica > 0)) for (const [, run] of Object.values(paths)) await run()
    return await use(paths, cluster)
  } finally {
    await Promise.all([db?.close(), ...Object.values(plain).map(pool => pool.end())])
    await cluster.close()
  }
}
