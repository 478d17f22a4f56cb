// The operations that overhead.mjs measures, profile.mjs examines and trace.mjs follows. They are the calls of an ORM: on a pool,
// and without names for statements.
import pg from 'pg'
import { tidemark } from '../dist/engines/postgres/index.js'
import { startCluster } from '../dist/testing/index.js'

export const IN_FLIGHT = 8
/** As in docs/start.md, with a connection for each operation in flight. */
const POOL = { max: IN_FLIGHT, query_timeout: 10_000 }
const ROWS = 1_000
const READ = 'SELECT id, author, caption FROM photos WHERE id = $1'
const WRITE = "UPDATE photos SET caption = 'new' WHERE id = $1"
const STAMPED = "UPDATE albums SET title = 'new' WHERE id = $1"

const SCHEMA = `
  CREATE TABLE photos (id int PRIMARY KEY, author text, caption text);
  INSERT INTO photos SELECT i, 'author ' || i, 'caption' FROM generate_series(1, ${ROWS}) i;
  CREATE TABLE albums (id int PRIMARY KEY, title text, updated_at timestamptz);
  INSERT INTO albums SELECT i, 'title' FROM generate_series(1, ${ROWS}) i;
  CREATE FUNCTION stamp() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.updated_at = now(); RETURN NEW; END';
  CREATE TRIGGER stamp BEFORE UPDATE ON albums FOR EACH ROW EXECUTE FUNCTION stamp()`

let turn = 0
const id = () => (turn++ % ROWS) + 1

async function checkedOut(pool, ...texts) {
  const client = await pool.connect()
  try {
    for (const text of texts) await client.query(text, text.includes('$1') ? [id()] : undefined)
  } finally {
    client.release()
  }
}

/** Each with the server that a plain pool would use for it. */
const OPERATIONS = {
  read: ['replica-1', pool => pool.query(READ, [id()])],
  clientRead: ['replica-1', pool => checkedOut(pool, READ)],
  write: ['primary', pool => pool.query(WRITE, [id()])],
  transaction: ['primary', pool => checkedOut(pool, 'BEGIN', READ, WRITE, 'COMMIT')],
  triggerWrite: ['primary', pool => pool.query(STAMPED, [id()])],
}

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
    db = await tidemark({ nodes, pool: POOL, secret: 'a secret for benchmarks only' })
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
