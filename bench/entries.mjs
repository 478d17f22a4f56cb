// What it costs the primary that each process with commit wait reads the entries of the others once a second.
import pg from 'pg'
import { SHOWN_ENTRIES } from '../dist/engines/postgres/server/entries.js'
import { startCluster } from '../dist/testing/index.js'
import { machine, postgresOf } from './machine.mjs'
import { median, rangeOf, round } from './measure.mjs'
import { entries } from './page/blocks.mjs'
import { runUsOf } from './proxy/processes.mjs'

const CONNECTIONS = [200, 650, 1_300]
/** A pool of ten, and Tidemark's own. */
const PER_PROCESS = 13
const ROUNDS = 7
const LOOK = { name: 'look', text: `SELECT ${SHOWN_ENTRIES}` }

export async function run({ quick, progress }) {
  const cluster = await startCluster({ replicas: 0, settings: { max_connections: String(CONNECTIONS.at(-1) + 50) } })
  const clients = []
  try {
    const rows = []
    for (const connections of quick ? CONNECTIONS.slice(0, 1) : CONNECTIONS) {
      progress(`${connections} connections`)
      while (clients.length < connections) {
        const application_name = clients.length % PER_PROCESS === 0 ? 'tidemark cw 100 aaaabbbb/' : 'application'
        clients.push(new pg.Client({ connectionString: cluster.url('primary'), application_name }))
        await clients.at(-1).connect()
      }
      const lookers = clients.filter((_, at) => at % PER_PROCESS === 0)
      await cpuMsOfLook(lookers)
      const samples = []
      while (samples.length < ROUNDS) samples.push(await cpuMsOfLook(lookers))
      rows.push({ connections, cpuMs: round(median(samples), 3), range: rangeOf(samples) })
    }
    const result = { machine: machine(await postgresOf(cluster)), rows }
    return { result, table: entries(result) }
  } finally {
    await Promise.allSettled(clients.map(client => client.end()))
    await cluster.close()
  }
}

/** The backends alternate, as in a fleet. One backend in a loop would find everything in the CPU's cache. */
async function cpuMsOfLook(lookers) {
  const total = () => lookers.reduce((sum, { processID }) => sum + runUsOf(processID), 0)
  const before = total()
  for (const client of lookers) await client.query(LOOK)
  return (total() - before) / 1_000 / lookers.length
}
