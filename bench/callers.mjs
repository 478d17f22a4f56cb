// Who serves busy callers that send every tenth read to the primary, with commit wait, lag and steady writes.
import { setTimeout as sleep } from 'node:timers/promises'
import pg from 'pg'
import { tidemark } from '../dist/engines/postgres/index.js'
import { startCluster } from '../dist/testing/index.js'
import { machine, postgresOf } from './machine.mjs'
import { median, round } from './measure.mjs'
import { startProxyProcess } from './proxy/proxy-process.mjs'

const LAG_MS = 30
const CALLERS = 8
const PAUSE_MS = 5
/** Long enough for the callers to spread out. */
const WARM_UP_MS = 4_000
const READ = 'SELECT n, inet_server_port() AS port FROM counter'

export async function run({ quick, progress }) {
  const cluster = await startCluster({ replicas: 2, settings: { hot_standby_feedback: 'on' } })
  const urls = cluster.nodes.map(node => cluster.url(node))
  const closers = [() => cluster.close()]
  const connect = async url => {
    const client = new pg.Client(url)
    await client.connect()
    closers.push(() => client.end())
    return client
  }
  try {
    const writer = await connect(urls[0])
    await writer.query('CREATE TABLE counter AS SELECT 0 AS n')
    await cluster.caughtUp()
    for (const node of cluster.replicas) await cluster.lag(node, LAG_MS)
    const db = await tidemark({ nodes: urls, guarantee: 'commit-wait' })
    closers.push(() => db.close())
    const proxy = await startProxyProcess(urls, ['--guarantee', 'commit-wait'])
    closers.push(() => proxy.stop())
    const rows = []
    for (const [way, open] of Object.entries({ sessions: () => db.session(), proxy: () => connect(proxy.url) })) {
      progress(way)
      const callers = await Promise.all(Array.from({ length: CALLERS }, open))
      await load(writer, callers, WARM_UP_MS)
      rows.push({ way, ...summaryOf(await load(writer, callers, quick ? 2_000 : 10_000), urls) })
    }
    return { result: { machine: machine(await postgresOf(cluster)), rows }, table: tableOf(rows, cluster.nodes) }
  } finally {
    for (const close of closers.reverse()) await close()
  }
}

async function load(writer, callers, forMs) {
  const until = performance.now() + forMs
  const repeat = async work => {
    for (let count = 1; performance.now() < until; count++) await work(count).then(() => sleep(PAUSE_MS))
  }
  const reads = []
  const reading = callers.map(caller => {
    let newest = 0
    return repeat(async count => {
      const startedAt = performance.now()
      const [{ n, port }] = (await caller.query(count % 10 === 0 ? `/* tidemark: primary */ ${READ}` : READ)).rows
      reads.push({ port, isBackwards: n < newest, ms: performance.now() - startedAt })
      newest = Math.max(newest, n)
    })
  })
  await Promise.all([...reading, repeat(() => writer.query('UPDATE counter SET n = n + 1'))])
  return reads
}

function summaryOf(reads, urls) {
  const percentOn = url => (100 * reads.filter(({ port }) => port === Number(new URL(url).port)).length) / reads.length
  const times = reads.map(({ ms }) => ms)
  return {
    reads: reads.length,
    percents: urls.map(url => round(percentOn(url), 1)),
    backwards: reads.filter(({ isBackwards }) => isBackwards).length,
    medianMs: round(median(times), 2),
    meanMs: round(times.reduce((sum, ms) => sum + ms) / times.length, 2),
  }
}

function tableOf(rows, nodes) {
  const head = ['Callers', 'Reads', ...nodes.map(node => `${node}, %`), 'Backwards', 'Median, ms', 'Mean, ms']
  const lines = [head, head.map(() => '---'), ...rows.map(row => Object.values(row).flat())]
  return lines.map(cells => `| ${cells.join(' | ')} |`).join('\n')
}
