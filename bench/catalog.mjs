// What the checks of the catalog cost the primary, when each tenant has a schema of ten tables and a view.
import { setTimeout as sleep } from 'node:timers/promises'
import { tidemark } from '../dist/engines/postgres/index.js'
import { startCluster } from '../dist/testing/index.js'
import { machine, postgresOf } from './machine.mjs'
import { round } from './measure.mjs'
import { watchAllChildren } from './proxy/processes.mjs'

const TABLES = Array.from({ length: 10 }, (_, at) => `t${at}`)
const COLUMNS = '(id int PRIMARY KEY, n int DEFAULT 1, m int, at timestamptz DEFAULT now(), title varchar(20))'

export async function run({ quick, progress }) {
  const cluster = await startCluster({ replicas: 1, settings: { autovacuum: 'off' } })
  try {
    const rows = []
    let made = 0
    for (const schemas of quick ? [1, 10] : [1, 100, 1_000]) {
      progress(`${schemas} schemas`)
      for (; made < schemas; made++) {
        const tables = TABLES.map(table => `CREATE TABLE ${table} ${COLUMNS}`).join(' ')
        await cluster.query('primary', `CREATE SCHEMA s${made} ${tables} CREATE VIEW v AS TABLE t0`)
      }
      await cluster.query('primary', 'ANALYZE pg_class, pg_attribute, pg_type; CHECKPOINT')
      await cluster.caughtUp()
      rows.push({ schemas, ...(await measure(cluster, quick ? 2_000 : 35_000)) })
    }
    const head = ['Schemas', "The primary's CPU, % of a core", 'Reads of a view on the replica, %']
    const lines = [head, head.map(() => '---'), ...rows.map(Object.values)]
    const table = lines.map(cells => `| ${cells.join(' | ')} |`).join('\n')
    return { result: { machine: machine(await postgresOf(cluster)), rows }, table }
  } finally {
    await cluster.close()
  }
}

async function measure(cluster, forMs) {
  const [{ file }] = await cluster.query('primary', "SELECT pg_read_file('postmaster.pid') AS file")
  const db = await tidemark({
    guarantee: 'read-your-writes',
    nodes: cluster.nodes.map(node => cluster.url(node)),
    secret: 'of this benchmark only',
  })
  let pages = 0
  const isOnReplica = async () => {
    const table = TABLES[pages++ % TABLES.length]
    await db.session().query(`INSERT INTO s0.${table} VALUES (1) ON CONFLICT (id) DO UPDATE SET n = 2`)
    const reader = db.session()
    await reader.query('TABLE s0.v')
    await sleep(200)
    return reader.lastOutcome.rung !== 'primary'
  }
  try {
    for (const _ of TABLES) await isOnReplica()
    await db.eventual.query(`SELECT FROM ${TABLES.map(table => `s0.${table}`)}`, [], { on: 'replica' })
    const [usedUs, begunAt, served] = [watchAllChildren(file.split('\n')[0]), performance.now(), []]
    while (performance.now() - begunAt < forMs) served.push(await isOnReplica())
    return {
      cpuPercent: round(usedUs() / 10 / (performance.now() - begunAt), 1),
      replicaPercent: round((100 * served.filter(Boolean).length) / served.length, 0),
    }
  } finally {
    await db.close()
  }
}
