// What `tidemark proxy` costs, in turns with PgBouncer, pgpool-II and a bare relay, and its memory. Linux only: it reads /proc.
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { startCluster } from '../dist/testing/index.js'
import { machine, postgresOf } from './machine.mjs'
import { median, rangeOf, round } from './measure.mjs'
import { memoryFigures } from './proxy/memory.mjs'
import { pgBouncerMissing, startPgBouncer } from './proxy/pgbouncer.mjs'
import { pgpoolMissing, startPgpool } from './proxy/pgpool.mjs'
import { cpuUsOf } from './proxy/processes.mjs'
import { startProxyProcess, startRelay } from './proxy/proxy-process.mjs'
import { proxyTables } from './proxy/tables.mjs'

const CLIENTS = 8
const MODES = ['simple', 'prepared']
const [PGBOUNCER, PGPOOL, RELAY] = ['PgBouncer', 'pgpool-II', 'A bare Node relay']
/** The proxy's options for each of its rows. */
const TIDEMARK = { 'Tidemark, latest': [], 'Tidemark, commit wait': ['--guarantee', 'commit-wait'] }

const pgbench = (...args) => promisify(execFile)('pgbench', args)

export async function run({ quick, rounds = quick ? 1 : 3, progress }) {
  const missing = pgBouncerMissing ?? pgpoolMissing
  if (missing !== undefined) throw new Error(missing)
  const speed = await speedFigures({ rounds, seconds: quick ? 2 : 4, warmUp: quick ? 8_000 : 40_000, progress })
  const result = { ...speed, memory: await memoryFigures({ quick, progress }) }
  return { result, table: proxyTables(result) }
}

async function speedFigures({ rounds, seconds, warmUp, progress }) {
  const cluster = await startCluster({ replicas: 1 })
  const [primary, replica] = cluster.urls
  const running = {}
  try {
    await pgbench('--initialize', '--quiet', primary)
    await cluster.caughtUp()
    // All send the reads to the replica. Only Tidemark makes sure that it has every write.
    running[PGBOUNCER] = await startPgBouncer(replica)
    running[PGPOOL] = await startPgpool({ primary, replicas: [replica] })
    running[RELAY] = await startRelay(replica)
    for (const [option, flags] of Object.entries(TIDEMARK)) running[option] = await startProxyProcess(cluster.urls, flags)
    const options = Object.keys(running)
    const turns = []
    // V8 compiles after a number of runs, not after a time. On a busy machine a timed warm-up would leave the code cold.
    for (const option of [RELAY, ...Object.keys(TIDEMARK)])
      for (const mode of MODES) await turn(running[option], mode, `--transactions=${warmUp / CLIENTS}`)
    for (let number = 1; number <= rounds; number++) {
      for (const mode of MODES) {
        for (const option of options.map((_, i) => options[(i + number) % options.length])) {
          progress(`round ${number} of ${rounds}: ${option}, ${mode}`)
          turns.push({ option, mode, ...(await turn(running[option], mode, `--time=${seconds}`)) })
        }
      }
    }
    return { machine: machine(await postgresOf(cluster)), clients: CLIENTS, seconds, rounds, rows: summary(turns, options) }
  } finally {
    await Promise.all(Object.values(running).map(each => each.stop()))
    await cluster.close()
  }
}

async function turn({ url, pid }, mode, length) {
  const before = cpuUsOf(pid)
  const { stdout } = await pgbench('-S', '--no-vacuum', `--protocol=${mode}`, `--client=${CLIENTS}`, length, url)
  const transactions = Number(/actually processed: (\d+)/.exec(stdout)[1])
  return { perSecond: Number(/^tps = ([\d.]+)/m.exec(stdout)[1]), cpuUs: (cpuUsOf(pid) - before) / transactions }
}

/** Medians of the rounds. */
function summary(turns, options) {
  const rowOf = (option, mode) => {
    const samples = key => turns.filter(each => each.option === option && each.mode === mode).map(each => each[key])
    const middle = key => round(median(samples(key)), 1)
    return {
      option,
      mode,
      perSecond: middle('perSecond'),
      perSecondRange: rangeOf(samples('perSecond'), 0),
      cpuUs: middle('cpuUs'),
    }
  }
  return options.flatMap(option => MODES.map(mode => rowOf(option, mode)))
}
