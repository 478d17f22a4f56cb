// What each active process costs the primary although replicas serve all its reads: polls, checks and position queries.
import { readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { createPool } from 'mysql2/promise'
import pg from 'pg'
import { tidemark as onMysql } from '../dist/engines/mysql/index.js'
import { tidemark as onPostgres } from '../dist/engines/postgres/index.js'
import { startCluster, startMysqlCluster } from '../dist/testing/index.js'
import { machine, postgresOf } from './machine.mjs'
import { median, rangeOf, round } from './measure.mjs'
import { fleet } from './page/blocks.mjs'
import { watchChildren, watchThreads } from './proxy/processes.mjs'

const PROCESSES = 10
const TABLES = Array.from({ length: 10 }, (_, at) => `table_${at}`)
const TICK_MS = 200
const GUARANTEES = ['latest', 'read-your-writes', 'commit-wait']

const ENGINES = {
  PostgreSQL: {
    start: startCluster,
    open: onPostgres,
    plainPool: connectionString => new pg.Pool({ connectionString }),
    pidFile: "SELECT current_setting('data_directory') || '/postmaster.pid' AS file",
    watch: watchChildren,
  },
  MySQL: {
    start: startMysqlCluster,
    open: onMysql,
    plainPool: createPool,
    pidFile: 'SELECT CONCAT(@@datadir, @@pid_file) AS file',
    watch: watchThreads,
  },
}

export async function run({ quick, only, progress }) {
  const rows = []
  let postgres
  for (const [name, engine] of Object.entries(ENGINES)) {
    if (only !== undefined && !only.some(text => name.includes(text))) continue
    progress(name)
    const cluster = await engine.start({ replicas: 1 })
    const writer = engine.plainPool(cluster.url('primary'))
    try {
      if (name === 'PostgreSQL') postgres = await postgresOf(cluster)
      for await (const row of measure(engine, cluster, writer, quick ? 1 : 3)) rows.push({ engine: name, ...row })
    } finally {
      await writer.end()
      await cluster.close()
    }
  }
  const result = { machine: machine(postgres), rows }
  return { result, table: fleet(result) }
}

/** Each `tidemark()` stands for a process. Another client writes all the time, so no check can be skipped. */
async function* measure({ open, pidFile, watch }, cluster, writer, rounds) {
  for (const table of TABLES) await writer.query(`CREATE TABLE ${table} (id int)`)
  await cluster.caughtUp()
  const [{ file }] = await cluster.query('primary', pidFile)
  const pid = Number.parseInt(readFileSync(file, 'utf8'), 10)

  async function cpuMsPerSecond(databases) {
    const [usedUs, begunAt] = [watch(pid), performance.now()]
    for (const table of [...TABLES, ...TABLES]) {
      await writer.query(`INSERT INTO ${table} VALUES (1)`)
      await Promise.all([sleep(TICK_MS), ...databases.map(db => db.session().query(`SELECT id FROM ${table} LIMIT 1`))])
    }
    return usedUs() / (performance.now() - begunAt)
  }

  await cpuMsPerSecond([])
  const ofWriter = await cpuMsPerSecond([])
  const config = {
    primary: cluster.url('primary'),
    replicas: [cluster.url('replica-1')],
    secret: 'a secret for benchmarks only',
  }
  for (const guarantee of GUARANTEES) {
    const databases = []
    try {
      while (databases.length < PROCESSES) databases.push(await open({ ...config, guarantee }))
      await cpuMsPerSecond(databases)
      const samples = []
      while (samples.length < rounds) samples.push(((await cpuMsPerSecond(databases)) - ofWriter) / PROCESSES)
      yield { guarantee, cpuMs: round(median(samples), 2), range: rangeOf(samples) }
    } finally {
      await Promise.all(databases.map(db => db.close()))
    }
  }
}
