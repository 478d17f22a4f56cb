// How many reads the replicas serve with the guarantee `latest` at each lag and write rate.
import pg from 'pg'
import { tidemark } from '../dist/engines/postgres/index.js'
import { tableLogGrantsFor } from '../dist/engines/postgres/server/grants/table-log-grants.js'
import { startCluster } from '../dist/testing/index.js'
import { atRate, busily, READS_PER_SECOND, Tables } from './latest/load.mjs'
import { tables } from './latest/tables.mjs'
import { machine, postgresOf } from './machine.mjs'
import { median, round } from './measure.mjs'
import { unsaturatedMs, watchBusy } from './saturation.mjs'

const LAGS = [1, 10, 50, 200]
const WRITES_PER_SECOND = [5, 50, 500]
const BUSY_CLIENTS = 48
const POOL = { max: 10, query_timeout: 10_000, idleTimeoutMillis: 0 }
/** Long enough to look up the tables' names, and for the longest lag to pass after Tidemark has begun to read the log. */
const WARM_UP_MS = 1_300

export async function run({ quick, progress }) {
  const slotMs = quick ? 500 : 3_000
  const cluster = await startCluster({ replicas: 2, durable: true, settings: { hot_standby_feedback: 'on' } })
  const primary = cluster.url('primary')
  const replicas = cluster.replicas.map(node => cluster.url(node))
  const writer = new pg.Pool({ ...POOL, connectionString: primary })
  const control = new pg.Pool({ ...POOL, connectionString: replicas[0] })
  const opened = []
  const open = async options => {
    opened.push(await tidemark({ primary, replicas, guarantee: 'latest', pool: POOL, ...options }))
    return opened.at(-1).pool
  }
  const lag = lagMs => Promise.all(cluster.replicas.map(node => cluster.lag(node, lagMs)))
  try {
    const data = new Tables(writer)
    await data.create()
    await writer.query(tableLogGrantsFor([new URL(primary).username]))
    await cluster.caughtUp()
    const pools = { whole: await open({ latestByTable: false }), byTable: await open({ latestByTable: true }) }
    const context = { data, slotMs, primaryPort: Number(new URL(primary).port) }
    progress('warming up')
    // V8 compiles a function only after thousands of calls.
    for (const pool of Object.values(pools)) await busily(BUSY_CLIENTS, slotMs / 2, () => data.read(pool))
    const rows = []
    for (const lagMs of LAGS) {
      await lag(lagMs)
      for (const writeRate of WRITES_PER_SECOND) {
        progress(`lag ${lagMs} ms, ${writeRate} writes per second`)
        const row = { lagMs, writeRate }
        for (const [name, pool] of Object.entries(pools)) row[name] = await measure(context, pool, writeRate)
        rows.push(row)
      }
    }
    const unchecked = await measure(context, control, WRITES_PER_SECOND.at(-1))
    const result = { machine: machine(await postgresOf(cluster)), slotMs, rows, unchecked }
    return { result, table: tables(result) }
  } finally {
    await Promise.allSettled([writer.end(), control.end(), ...opened.map(db => db.close())])
    await cluster.close()
  }
}

/** Reads beside the writes. Missed writes count in the warm-up, too. */
async function measure({ data, slotMs, primaryPort }, pool, writeRate) {
  const reading = forMs => atRate(READS_PER_SECOND, forMs, () => data.read(pool))
  const both = async forMs => (await Promise.all([reading(forMs), atRate(writeRate, forMs, () => data.write())]))[0]
  const early = await both(WARM_UP_MS)
  const busy = watchBusy()
  const reads = await both(slotMs)
  const sample = { busy: busy(), ms: median(reads.map(({ ms }) => ms)) }
  return {
    reads: early.length + reads.length,
    missed: [...early, ...reads].filter(({ missed }) => missed).length,
    replicaShare: round(reads.filter(({ port }) => port !== primaryPort).length / reads.length, 3),
    busy: sample.busy,
    readP50Ms: unsaturatedMs([sample], 'ms'),
  }
}
