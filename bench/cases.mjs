// The operations that overhead.mjs measures and profile.mjs examines. Each is a pair: the raw driver and Tidemark, with the
// same server, pool settings and prepared statements.
import pg from 'pg'
import { tidemark } from '../dist/engines/postgres/index.js'
import { startCluster } from '../dist/testing/index.js'

/** As in the checklist of docs/production.md, with a connection for each operation in flight. */
export const POOL = { max: 16, query_timeout: 10_000, pipeline: true }
export const READ = { name: 'bench_read', text: 'SELECT id, author, caption FROM photos WHERE id = $1' }
export const WRITE = { name: 'bench_write', text: 'UPDATE photos SET caption = $2 WHERE id = $1' }
export const ROWS = 1_000

let turn = 0
/** Returns the id of the next row, in turn. */
export const id = () => (turn++ % ROWS) + 1

/** Starts a cluster with a table, opens Tidemark and raw pools on it, and calls `use` with all of them. */
export async function withBench(use) {
  // As in production, commits are flushed to disk.
  const cluster = await startCluster({ replicas: 2, durable: true })
  try {
    await cluster.query('primary', 'CREATE TABLE photos (id int PRIMARY KEY, author text, caption text)')
    await cluster.query('primary', `INSERT INTO photos SELECT i, 'author ' || i, 'caption' FROM generate_series(1, ${ROWS}) i`)
    await cluster.caughtUp()
    return await withPools(cluster, POOL, use)
  } finally {
    await cluster.close()
  }
}

/** Opens Tidemark and raw pools with the same settings, and calls `use` with them. */
async function withPools(cluster, pool, use) {
  const names = ['primary', ...cluster.replicas]
  const db = await tidemark({
    nodes: names.map(name => ({ name, url: cluster.url(name) })),
    pool,
    secret: 'a secret for benchmarks only',
  })
  const raw = Object.fromEntries(names.map(name => [name, new pg.Pool({ ...pool, connectionString: cluster.url(name) })]))
  try {
    await fencedSession(db)
    return await use({ cluster, db, raw })
  } finally {
    await Promise.all(Object.values(raw).map(each => each.end()))
    await db.close()
  }
}

/** Returns a session that has written, as soon as a replica serves its reads. By then the catalog's snapshot has the table. */
export async function fencedSession(db, options) {
  const session = db.session()
  await session.query(WRITE, [1, 'fence'], options)
  for (;;) {
    await session.query(READ, [1], options)
    if (session.lastOutcome?.node !== 'primary') return session
    await new Promise(resolve => setTimeout(resolve, 50))
  }
}

/** Returns `{ name: [raw driver, Tidemark] }`. */
export async function pathsOf({ db, raw }) {
  const replicas = Object.keys(raw)
    .filter(name => name !== 'primary')
    .map(name => raw[name])
  const session = await fencedSession(db)
  const rawRead = () => replicas[turn % replicas.length].query(READ, [id()])
  return {
    fencedRead: [rawRead, () => session.query(READ, [id()])],
    unfencedRead: [rawRead, () => db.eventual.query(READ, [id()])],
    write: [() => raw.primary.query(WRITE, [id(), 'raw']), () => db.session().query(WRITE, [id(), 'tidemark'])],
    // The plain way to capture a write's position: the raw driver, with the same question pipelined behind the write.
    capturedWrite: [() => rawCapturedWrite(raw.primary, id()), () => db.session().query(WRITE, [id(), 'tidemark'])],
    transaction: [
      () => rawTransaction(raw.primary, id()),
      () => db.session().transaction(tx => tx.query(WRITE, [id(), 'tidemark'])),
    ],
  }
}

const CAPTURE = { name: 'bench_capture', text: 'SELECT pg_current_wal_insert_lsn()', rowMode: 'array' }

async function rawCapturedWrite(pool, id) {
  const client = await pool.connect()
  try {
    const { stream } = client.connection
    stream.cork()
    const answers = [client.query(WRITE, [id, 'raw']), client.query(CAPTURE)]
    stream.uncork()
    await Promise.all(answers)
  } finally {
    client.release()
  }
}

async function rawTransaction(pool, id) {
  const client = await pool.connect()
  try {
    await client.query('BEGIN')
    await client.query(WRITE, [id, 'raw'])
    await client.query('COMMIT')
  } finally {
    client.release()
  }
}
