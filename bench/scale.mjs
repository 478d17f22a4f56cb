// What more replicas gain with each option, on servers with a fixed capacity. The application and its users are those of `compare`.
import { startCluster } from '../dist/testing/index.js'
import { AppProcess } from './compare/app-process.mjs'
import { createPhotos, load, MIXES } from './compare/load.mjs'
import { alwaysThePrimary, randomReplica, sessionPin, storedLsn } from './compare/plain-options.mjs'
import { tidemarkLatest, tidemarkSessions } from './compare/tidemark-options.mjs'
import { machine, postgresOf, watchProcessors } from './machine.mjs'
import { round } from './measure.mjs'
import { MODEL, tally, WORKLOAD } from './scale/model.mjs'
import { tables } from './scale/tables.mjs'

const OPTIONS = [alwaysThePrimary, randomReplica, sessionPin, storedLsn, tidemarkSessions, tidemarkLatest]
const REPLICAS = [1, 2, 4, 8]
/** Enough to keep every connection of every server busy. */
const CLIENTS_PER_CONNECTION = 3

/** Replay must not cancel a read that sleeps. */
const SETTINGS = { hot_standby_feedback: 'on', max_standby_streaming_delay: '30s' }

/** `warmUpMs` begins each turn. In a full run it is as long as a pin, so that the share of pinned users has settled. */
const SIZES = {
  full: { warmUpMs: 2_000, slotMs: 4_000 },
  quick: { warmUpMs: 1_000, slotMs: 1_200 },
}

export async function run({ quick, slotMs, only = [''], mix, replicas, progress }) {
  const base = quick ? SIZES.quick : SIZES.full
  const sizes = { ...base, slotMs: slotMs ?? base.slotMs }
  const names = OPTIONS.map(({ name }) => name).filter(name => only.some(text => name.includes(text)))
  if (names.length === 0) throw new Error(`--only matches none of the options: ${OPTIONS.map(({ name }) => name).join(', ')}`)
  const mixes = mix === undefined ? Object.keys(MIXES) : [mix]
  const counts = replicas === undefined ? REPLICAS : [replicas]
  // Commits are not flushed: the disk's speed is no part of the model.
  const cluster = await startCluster({ replicas: Math.max(...counts), settings: SETTINGS })
  const apps = new Map()
  try {
    await createPhotos(cluster)
    await Promise.all(cluster.replicas.map(node => cluster.lag(node, MODEL.lagMs)))
    for (const name of names) apps.set(name, await AppProcess.start())
    const versions = new Map()
    const rows = []
    for (const count of counts) {
      const urls = { primary: cluster.url('primary'), replicas: cluster.replicas.slice(0, count).map(node => cluster.url(node)) }
      for (const [option, app] of apps) {
        await app.ask('open', { name: option, urls: { ...urls, workload: WORKLOAD } })
        if (option !== alwaysThePrimary.name) await untilReplicasServe(app, urls, versions)
        for (const mix of mixes) {
          progress(`${count} replicas, ${mix}: ${option}`)
          rows.push({ option, mix, replicas: count, ...(await measure(app, urls, mix, versions, sizes)) })
        }
        await app.ask('close')
      }
    }
    const result = { machine: machine(await postgresOf(cluster)), model: MODEL, ...sizes, rows }
    return { result, table: tables(result) }
  } finally {
    for (const app of apps.values()) app.stop()
    await cluster.close()
  }
}

const portOf = url => Number(new URL(url).port)

/** Tidemark reads from the primary until it has looked up the table's name. That is a cost of the start, and no part of a turn. */
async function untilReplicasServe(app, { primary }, versions) {
  const deadline = performance.now() + 30_000
  while (performance.now() < deadline) {
    const { primary: readsByPort } = await load(app.port, { clients: 2, writeShare: 0, forMs: 100, versions })
    if (readsByPort.size > 0 && !readsByPort.has(portOf(primary))) return
  }
  throw new Error('the replicas did not take over the reads within 30 seconds')
}

/** One turn. Missed writes and failures count from its beginning, the throughput only after the warm-up. */
async function measure(app, { primary, replicas }, mix, versions, { warmUpMs, slotMs }) {
  const clients = CLIENTS_PER_CONNECTION * MODEL.connections * (replicas.length + 1)
  const forMs = warmUpMs + slotMs
  const answers = []
  const busy = watchProcessors()
  const startedAt = performance.now()
  const onAnswer = ({ port }) => answers.push({ at: performance.now() - startedAt, port })
  const { violations, failed, errors } = await load(app.port, { clients, writeShare: MIXES[mix], forMs, versions, onAnswer })
  const { requestsPerSecond, primaryReadShare } = tally(answers, { from: warmUpMs, to: forMs, primaryPort: portOf(primary) })
  return {
    requestsPerSecond,
    missed: violations,
    primaryReadShare: round(primaryReadShare, 3),
    processorsBusy: busy(),
    failed,
    ...(failed > 0 && { errors: [...errors] }),
  }
}
