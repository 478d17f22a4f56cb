// The habits on MySQL. The pools share one database, and a turn is charged with all of the server's connection threads.
import { readFileSync } from 'node:fs'
import { createPool } from 'mysql2/promise'
import { tidemark } from '../../dist/engines/mysql/index.js'
import { startMysqlCluster } from '../../dist/testing/index.js'
import { watchThreads } from '../proxy/processes.mjs'
import { DEFAULTS, ownerOf, ROWS, transaction } from './workload.mjs'

/** Without the performance schema, a connection's thread keeps the program's name. */
const CONNECTION_THREAD = /^(connection|mysqld)/

/** MySQL skips an update that changes nothing, so each one writes a new text. */
let edits = 0

const list = (table, row) => [`select * from ${table} where owner = ? order by id desc limit 20`, [ownerOf(row)]]
const edit = (table, row) => [`update ${table} set body = ? where id = ?`, [`edit ${edits++}`, row]]

const HABITS = {
  'read of a table': (pool, row) => pool.query(...list('notes', row)),
  'read of a view': (pool, row) => pool.query(...list('recent', row)),
  'read of a view, prepared': (pool, row) => pool.execute(...list('recent', row)),
  'read of a table with a trigger': (pool, row) => pool.query(...list('stamped', row)),
  'read of a table with a trigger, prepared': (pool, row) => pool.execute(...list('stamped', row)),
  write: (pool, row) => pool.query(...edit('notes', row)),
  'write with a trigger': (pool, row) => pool.query(...edit('stamped', row)),
  'write with a trigger, prepared': (pool, row) => pool.execute(...edit('stamped', row)),
  'transaction with a trigger': (pool, row) => transaction(pool.getConnection(), list('stamped', row), edit('stamped', row)),
}

const POOLS = {
  Plain: plain,
  Control: plain,
  'Replicas off': urls => library(urls, { useReplicas: false }),
  'Replicas on': library,
}

export async function mysqlStack(defer) {
  const cluster = await startMysqlCluster({ flavor: 'mysql', replicas: 1 })
  defer(() => cluster.close())
  await createSchema(cluster)

  const [{ file, version }] = await cluster.query('primary', 'select concat(@@datadir, @@pid_file) as file, @@version as version')
  const pid = Number.parseInt(readFileSync(file, 'utf8'), 10)

  const pools = []
  for (const [name, open] of Object.entries(POOLS)) {
    const way = await open(cluster.urls)
    defer(way.close)
    pools.push({ name, run: (habit, row) => habit(way.pool, row), watch: () => watchThreads(pid, CONNECTION_THREAD) })
  }
  return { version: `MySQL ${version}`, habits: HABITS, pools }
}

function plain([primary]) {
  const pool = createPool(primary)
  return { pool, close: () => pool.end() }
}

async function library([primary, ...replicas], options) {
  const db = await tidemark({ primary, replicas, ...DEFAULTS, ...options })
  return { pool: db.pool.promise(), close: () => db.close() }
}

async function createSchema(cluster) {
  const run = sql => cluster.query('primary', sql)
  const rows = Array.from({ length: ROWS }, (_, row) => `(${row}, '${ownerOf(row)}', md5(${row}), now())`)

  for (const table of ['notes', 'stamped']) {
    await run(`create table ${table} (id int primary key, owner char(8), body text, updated_at datetime, key (owner, id))`)
    await run(`insert into ${table} values ${rows}`)
    // With the statistics of the empty table, the first reads would scan it.
    await run(`analyze table ${table}`)
  }
  await run('create view recent as select * from notes where updated_at is not null')
  await run('create trigger stamp before update on stamped for each row set new.updated_at = now()')
  await cluster.caughtUp()
}
