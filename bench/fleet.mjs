// Measures what idle routers cost the servers. A fleet of processes has many of them.
import { readFileSync } from 'node:fs'
import { Socket } from 'node:net'
import { tidemark } from '../dist/engines/postgres/index.js'
import { startCluster } from '../dist/testing/index.js'
import { id, ROWS, WRITE } from './cases.mjs'
import { round } from './measure.mjs'

const ROUTERS = 39
const WRITES_PER_SECOND = 100
/** The `application_name` of the idle routers' connections. */
const NAME = 'idle router'
/** A router does more in its first seconds than later. These seconds do not count. */
const SETTLE_MS = 20_000
/** Long enough to include the work that a router does once a minute. */
const MINUTE_MS = 60_000

export async function run({ quick, progress }) {
  const cluster = await startCluster({ replicas: 2 })
  const connect = options =>
    tidemark({ nodes: cluster.nodes.map(name => ({ name, url: cluster.url(name) })), secret: 'for benchmarks only', ...options })
  try {
    await cluster.query('primary', 'CREATE TABLE photos (id int PRIMARY KEY, author text, caption text)')
    await cluster.query('primary', `INSERT INTO photos SELECT i, 'author ' || i, 'caption' FROM generate_series(1, ${ROWS}) i`)
    const fleet = new Fleet(cluster, connect, progress)
    const windowMs = quick ? MINUTE_MS / 6 : MINUTE_MS
    const rounds = []
    for (let i = 0; i < (quick ? 1 : 2); i++) rounds.push(await fleet.measure(windowMs))
    const mean = of => rounds.reduce((sum, each) => sum + of(each), 0) / rounds.length
    const result = Object.fromEntries(
      ['idle', 'besideWriter'].map(state => [
        state,
        {
          routers: ROUTERS,
          serverCpuPercent: round(
            mean(({ routers, alone }) => routers[state].cpuPercent - alone[state].cpuPercent),
            2,
          ),
          connectionsPerRouter: round(mean(({ routers }) => routers[state].connections) / ROUTERS, 2),
          bytesPerRouter: round(mean(({ routers }) => routers[state].bytes) / ROUTERS, 0),
        },
      ]),
    )
    return { result, table: print(result) }
  } finally {
    await cluster.close()
  }
}

class Fleet {
  #cluster
  #connect
  #progress
  /** All sockets that the idle routers have ever opened. */
  #sockets = []

  constructor(cluster, connect, progress) {
    this.#cluster = cluster
    this.#connect = connect
    this.#progress = progress
  }

  /** Measures the servers with and without the idle routers, each without writes and beside one writer. */
  async measure(windowMs) {
    const routers = []
    const stream = () => {
      this.#sockets.push(new Socket())
      return this.#sockets.at(-1)
    }
    while (routers.length < ROUTERS) routers.push(await this.#connect({ pool: { application_name: NAME, stream } }))
    if (this.#sockets.length < ROUTERS * this.#cluster.nodes.length)
      throw new Error('some sockets of the routers are not counted')
    this.#progress(`${ROUTERS} routers settle`)
    await sleep(SETTLE_MS)
    const withRouters = await this.#bothStates(windowMs, `${ROUTERS} routers`)
    await Promise.all(routers.map(router => router.close()))
    return { routers: withRouters, alone: await this.#bothStates(windowMs, 'no router') }
  }

  async #bothStates(windowMs, who) {
    this.#progress(`${who}, nobody writes`)
    const idle = await this.#window(windowMs)
    this.#progress(`${who}, one writes ${WRITES_PER_SECOND} times a second`)
    const writer = await this.#connect()
    const writing = setInterval(() => void writer.session().query(WRITE, [id(), 'written']), 1_000 / WRITES_PER_SECOND)
    const besideWriter = await this.#window(windowMs)
    clearInterval(writing)
    await writer.close()
    return { idle, besideWriter }
  }

  /** Returns the CPU of all servers together, in per cent of one core, and the idle routers' number of connections at the end. */
  async #window(windowMs) {
    const postmasters = await Promise.all(this.#cluster.nodes.map(node => this.#postmasterOf(node)))
    const used = () => postmasters.reduce((sum, pid) => sum + cpuMsOf(pid), 0)
    const sent = () => this.#sockets.reduce((sum, socket) => sum + socket.bytesWritten, 0)
    const [before, sentBefore, startedAt] = [used(), sent(), performance.now()]
    await sleep(windowMs)
    const cpuPercent = (100 * (used() - before)) / (performance.now() - startedAt)
    const counts = await Promise.all(this.#cluster.nodes.map(node => this.#connectionsTo(node)))
    return { cpuPercent, bytes: sent() - sentBefore, connections: counts.reduce((sum, count) => sum + count) }
  }

  async #postmasterOf(node) {
    const [{ file }] = await this.#cluster.query(node, "SELECT pg_read_file('postmaster.pid') AS file")
    return Number.parseInt(file, 10)
  }

  async #connectionsTo(node) {
    const text = 'SELECT count(*)::int AS count FROM pg_stat_activity WHERE application_name = $1'
    return (await this.#cluster.query(node, text, [NAME]))[0].count
  }
}

/**
 * Returns the CPU time of the postmaster, of its running processes, and of the ended ones. Linux adds the time of an ended process to
 * its parent, in hundredths of a second.
 */
function cpuMsOf(postmaster) {
  const stat = readFileSync(`/proc/${postmaster}/stat`, 'utf8')
  const [ofEndedInUser, ofEndedInSystem] = stat
    .slice(stat.lastIndexOf(')') + 2)
    .split(' ')
    .slice(13, 15)
    .map(Number)
  const children = readFileSync(`/proc/${postmaster}/task/${postmaster}/children`, 'utf8').trim().split(' ').map(Number)
  return [postmaster, ...children].reduce((sum, pid) => sum + runMsOf(pid), 10 * (ofEndedInUser + ofEndedInSystem))
}

function runMsOf(pid) {
  try {
    return Number(readFileSync(`/proc/${pid}/schedstat`, 'utf8').split(' ')[0]) / 1e6
  } catch {
    return 0 // The process has just ended.
  }
}

function sleep(ms) {
  return new Promise(resolve => setTimeout(resolve, ms))
}

function print(result) {
  const row = (...cells) => cells.map((cell, i) => (i === 0 ? cell.padEnd(16) : String(cell).padStart(24))).join('')
  const rows = Object.entries(result).map(([state, { serverCpuPercent, connectionsPerRouter, bytesPerRouter }]) =>
    row(state, serverCpuPercent, connectionsPerRouter, bytesPerRouter),
  )
  return [
    `what ${ROUTERS} idle routers cost the servers`,
    '',
    row('', 'servers, % of a core', 'connections a router', 'bytes a router'),
    ...rows,
  ].join('\n')
}
