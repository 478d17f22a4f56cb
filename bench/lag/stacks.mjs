// The servers of the auction site, and the ways to reach them: a plain pool, the library and the proxy.
import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { createPool } from 'mysql2/promise'
import pg from 'pg'
import { startCluster, startMysqlCluster } from '../../dist/testing/index.js'
import { watchAllChildren, watchThreads } from '../proxy/processes.mjs'
import { startProxyProcess } from '../proxy/proxy-process.mjs'
import { postmasterOf } from '../relief.mjs'
import { schema, TABLE_NAMES } from './auction.mjs'
import { logGrant } from './report.mjs'

const QUIET = { logger: { warn() {} } }
const PATIENTLY = { timeoutMs: 120_000 }
const NO_READS = () => ({ total: 0, onReplica: 0 })

/** The folder of this checkout's package. */
export const CHECKOUT = new URL('../../', import.meta.url)
const fileIn = (build, name) => new URL(`dist/bundle/${name}.js`, build)

export async function postgresServers() {
  const settings = { hot_standby_feedback: 'on' }
  const cluster = await startCluster({ replicas: 1, durable: true, settings, startTimeoutMs: PATIENTLY.timeoutMs })
  const grants = execFileSync(process.execPath, [fileURLToPath(fileIn(CHECKOUT, 'cli')), 'grants', '--tables', 'app'], {
    encoding: 'utf8',
  })
  const privileges = ['tables', 'sequences'].map(kind => `grant all on all ${kind} in schema public to app`)
  for (const text of [...schema(), "create role app login password 'app'", ...privileges, grants, 'vacuum analyze'])
    await cluster.query('primary', text)
  await cluster.caughtUp(undefined, PATIENTLY)

  const pid = await postmasterOf(cluster)
  const urls = cluster.urls.map(url => Object.assign(new URL(url), { username: 'app', password: 'app' }).href)
  const [primary, ...replicas] = urls
  return {
    cluster,
    watchPrimary: () => watchAllChildren(pid),
    grant: isGranted => cluster.query('primary', logGrant('app', isGranted)),
    plain: () => onPgPool(primary, NO_READS),
    async library(build) {
      const { tidemark } = await import(fileIn(build, 'postgres'))
      const db = await tidemark({ primary, replicas, ...QUIET })
      return { ...pgAccess(db.pool), reads: () => readsOf(db), close: () => db.close() }
    },
    async proxy(build) {
      const running = await startProxyProcess(urls, [], {}, fileURLToPath(fileIn(build, 'cli')))
      const way = onPgPool(running.url, readsOfProxy)
      return { ...way, close: () => way.close().finally(() => running.stop()) }
    },
  }
}

export async function mysqlServers() {
  const cluster = await startMysqlCluster({ flavor: 'mysql', replicas: 1, startTimeoutMs: PATIENTLY.timeoutMs })
  for (const text of [...schema(), `analyze table ${TABLE_NAMES}`]) await cluster.query('primary', text)
  await cluster.caughtUp(undefined, PATIENTLY)

  const [{ file }] = await cluster.query('primary', 'select concat(@@datadir, @@pid_file) as file')
  const pid = Number.parseInt(readFileSync(file, 'utf8'), 10)
  const [primary, ...replicas] = cluster.urls
  return {
    cluster,
    watchPrimary: () => watchThreads(pid),
    plain() {
      const pool = createPool(primary)
      return { ...mysqlAccess(pool), reads: NO_READS, close: () => pool.end() }
    },
    async library(build) {
      const { tidemark } = await import(fileIn(build, 'mysql'))
      const db = await tidemark({ primary, replicas, ...QUIET })
      return { ...mysqlAccess(db.pool.promise()), reads: () => readsOf(db), close: () => db.close() }
    },
  }
}

function onPgPool(connectionString, readsBy) {
  // `end()` resolves before the sockets have closed, so the proxy's shutdown can still send them an error.
  const pool = new pg.Pool({ connectionString }).on('error', () => {})
  return { ...pgAccess(pool), reads: () => readsBy(pool), close: () => pool.end() }
}

function readsOf(db) {
  const { total, onPrimary } = db.stats().reads
  return { total, onReplica: Object.values(onPrimary).reduce((left, reads) => left - reads, total) }
}

/** The first row counts the reads on replicas, and each other row those on the primary for one reason. */
async function readsOfProxy(pool) {
  const counts = (await pool.query('SHOW tidemark.totals')).rows.map(row => Number(row.count))
  return { total: counts.reduce((sum, reads) => sum + reads), onReplica: counts[0] }
}

function pgAccess(pool) {
  const numbered = (text, number = 0) => text.replaceAll('?', () => `$${++number}`)
  const queryOn = on => async (text, values) => (await on.query(numbered(text), values)).rows
  return accessBy(pool, () => pool.connect(), queryOn)
}

function mysqlAccess(pool) {
  const queryOn = on => async (text, values) => (await on.query(text, values))[0]
  return accessBy(pool, () => pool.getConnection(), queryOn)
}

function accessBy(pool, connect, queryOn) {
  async function transaction(work) {
    const connection = await connect()
    const query = queryOn(connection)
    try {
      await query('begin')
      const result = await work(query)
      await query('commit')
      return result
    } catch (error) {
      await query('rollback')
      throw error
    } finally {
      connection.release()
    }
  }
  return { query: queryOn(pool), transaction }
}
