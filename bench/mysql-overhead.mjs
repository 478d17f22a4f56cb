// Measures what Tidemark costs over raw mysql2, in turn, with the same servers, pool settings and prepared statements.
import { createPool } from 'mysql2/promise'
import { tidemark } from '../dist/engines/mysql/index.js'
import { startMysqlCluster } from '../dist/testing/index.js'
import { machine } from './machine.mjs'
import { measureRatios, printRatios } from './overhead.mjs'

const POOL = { connectionLimit: 16 }
const READ = 'SELECT id, author, caption FROM photos WHERE id = ?'
const WRITE = 'UPDATE photos SET caption = ? WHERE id = ?'
const ROWS = 1_000

let turn = 0
const id = () => (turn++ % ROWS) + 1
/** The server logs no write that changes nothing. */
const change = () => [`caption ${turn}`, id()]

export async function run(settings) {
  return await withPaths(async (paths, version) => {
    const ratios = await measureRatios(paths, settings)
    return { result: { machine: { ...machine(), mysql: version }, ratios }, table: printRatios(ratios).join('\n') }
  })
}

/** Starts a cluster, and calls `use` with `{ name: [raw driver, Tidemark] }` and the server's version. */
export async function withPaths(use) {
  // As in production, commits are flushed to disk.
  const cluster = await startMysqlCluster({ replicas: 2, durable: true })
  const nodes = ['primary', ...cluster.replicas].map(name => ({ name, url: cluster.url(name) }))
  const raw = nodes.map(({ url }) => createPool({ ...POOL, uri: url }))
  let db
  try {
    const rows = Array.from({ length: ROWS }, (_, i) => [i + 1, `author ${i}`, 'caption'])
    await raw[0].query('CREATE TABLE photos (id int PRIMARY KEY, author text, caption text)')
    await raw[0].query('INSERT INTO photos VALUES ?', [rows])
    db = await tidemark({ nodes, pool: POOL, secret: 'a secret for benchmarks only' })
    const [[{ version }]] = await raw[0].query('SELECT version() AS version')
    return await use(await pathsOf(db, raw, cluster), version)
  } finally {
    await Promise.all([db?.close(), ...raw.map(pool => pool.end())])
    await cluster.close()
  }
}

async function pathsOf(db, [primary, ...replicas], cluster) {
  const session = db.session()
  await session.execute(WRITE, change())
  await cluster.caughtUp()
  do await session.execute(READ, [1])
  while (session.lastOutcome?.node === 'primary')
  const rawRead = () => replicas[turn % replicas.length].execute(READ, [id()])
  const pool = session.pool.promise()
  return {
    fencedRead: [rawRead, () => session.execute(READ, [id()])],
    poolRead: [rawRead, () => pool.execute(READ, [id()])],
    write: [() => primary.execute(WRITE, change()), () => db.session().execute(WRITE, change())],
    transaction: [() => rawTransaction(primary), () => db.session().transaction(tx => tx.execute(WRITE, change()))],
  }
}

async function rawTransaction(pool) {
  const connection = await pool.getConnection()
  try {
    await connection.beginTransaction()
    await connection.execute(WRITE, change())
    await connection.commit()
  } finally {
    connection.release()
  }
}
