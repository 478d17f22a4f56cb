// The proxy's resident memory with many idle clients, and while a large result waits for a slow reader.
import { once } from 'node:events'
import pg from 'pg'
import { startCluster } from '../../dist/testing/index.js'
import { residentMb } from './processes.mjs'
import { startProxyProcess } from './proxy-process.mjs'

const ROWS_PER_MB = 128
/** The reader takes so many megabytes, and then rests. At the start it rests for long. */
const READER = { stepMb: 10, restMs: 100, firstRestMs: 3_000 }

export async function memoryFigures({ quick, progress }) {
  const [clients, resultMb] = quick ? [200, 100] : [2_000, 1_024]
  const cluster = await startCluster({ replicas: 1, settings: { max_connections: String(clients + 50) } })
  try {
    await cluster.query('primary', 'CREATE TABLE one AS SELECT 1 AS n')
    await cluster.caughtUp()
    progress(`${resultMb} MB to a slow reader`)
    const slowReader = { resultMb, ...(await watched(cluster, connect => readSlowly(connect, resultMb))) }
    progress(`${clients} idle clients`)
    const idle = { clients, ...(await watched(cluster, connect => stayIdle(connect, clients))) }
    return { idle, slowReader }
  } finally {
    await cluster.close()
  }
}

/** Runs `work` against a new proxy. */
async function watched(cluster, work) {
  const { url, pid, stop } = await startProxyProcess(cluster.urls)
  const opened = []
  const connect = async () => {
    const client = new pg.Client(url)
    opened.push(client)
    await client.connect()
    // With a read, the client has a connection to the replica, too.
    await client.query('TABLE one')
    return client
  }
  let timer
  try {
    await connect()
    const samples = [residentMb(pid)]
    timer = setInterval(() => samples.push(residentMb(pid)), 50)
    await work(connect)
    return { beforeMb: samples[0], peakMb: Math.max(...samples, residentMb(pid)) }
  } finally {
    clearInterval(timer)
    await Promise.all(opened.map(client => client.end()))
    await stop()
  }
}

async function stayIdle(connect, clients) {
  for (let count = 0; count < clients; count += 10) await Promise.all(Array.from({ length: 10 }, connect))
}

async function readSlowly(connect, resultMb) {
  const client = await connect()
  const { stream } = client.connection
  const text = `select repeat('x', ${2 ** 20 / ROWS_PER_MB}) from one, generate_series(1, ${resultMb * ROWS_PER_MB})`
  let rows = 0
  const query = client.query(new pg.Query(text)).on('row', () => {
    if (rows++ % (READER.stepMb * ROWS_PER_MB) !== 0) return
    stream.pause()
    setTimeout(() => stream.resume(), rows === 1 ? READER.firstRestMs : READER.restMs)
  })
  await once(query, 'end')
}
