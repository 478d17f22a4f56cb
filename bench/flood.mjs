// Measures what one client's flood does to the reads of other users. The replicas are paused, so all authors need the primary.
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { get } from 'node:http'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { startCluster } from '../dist/testing/index.js'
import { median, percentile, round, spread } from './measure.mjs'

const AUTHORS = 15
/** An author's mean pause between a read and the next write. */
const PAUSE_MS = 80
const SCHEMA = `CREATE TABLE photos (id int PRIMARY KEY, version int NOT NULL);
  INSERT INTO photos SELECT i, 0 FROM generate_series(0, 999) i;
  CREATE FUNCTION slow() RETURNS int LANGUAGE plpgsql STABLE AS $$ BEGIN PERFORM pg_sleep(0.05); RETURN 1; END $$`
/** JSON has no Infinity. */
const POOLS = { Tidemark: {}, 'with limit': { floodPerSecond: 200 }, 'plain pool': { isPlain: true } }
const MARK = ', uncertain-aaaaaaaa'
const FLOODS = {
  none: {},
  'none, again': {},
  'slow reads, uncertain': { kind: 'slow', mark: MARK },
  'quick reads, uncertain': { kind: 'read', mark: MARK },
  'quick reads': { kind: 'read' },
  writes: { kind: 'write' },
  transactions: { kind: 'transaction' },
}

export async function run({ quick, progress }) {
  const cluster = await startCluster({ replicas: 2, durable: true })
  const attacker = fork(new URL('flood/attacker.mjs', import.meta.url))
  const runs = []
  try {
    await cluster.query('primary', SCHEMA)
    await cluster.caughtUp()
    for (const replica of cluster.replicas) await cluster.pause(replica)
    for (const pool of Object.keys(POOLS)) {
      const config = { nodes: cluster.urls, ...POOLS[pool] }
      const app = fork(new URL('flood/app.mjs', import.meta.url), [JSON.stringify(config)])
      try {
        const [port] = await once(app, 'message')
        if (!quick) await warmUp(port, attacker)
        const slots = await inTurn(port, attacker, quick ? 2 : 7, what => progress(`${pool}, ${what}`))
        runs.push(...Object.keys(FLOODS).map(flood => ({ pool, flood, ...summary(slots[flood], slots.none) })))
      } finally {
        app.kill()
      }
    }
    return { result: { authors: AUTHORS, runs }, table: print(runs) }
  } finally {
    attacker.kill()
    await cluster.close()
  }
}

/** Each flood runs alone, at full speed. A slowed flood would take many rounds until V8 has compiled its functions. */
async function warmUp(port, attacker) {
  const { token } = await ask(port, '/write/99', '', '')
  for (const { kind, mark = '' } of Object.values(FLOODS).filter(flood => flood.kind !== undefined)) {
    attacker.send({ port, kind, token: token + mark })
    await sleep(5_000)
    attacker.send({})
    await once(attacker, 'message')
  }
}

/** Round 0 warms up, and does not count. */
async function inTurn(port, attacker, rounds, progress) {
  const names = Object.keys(FLOODS)
  const slots = Object.fromEntries(names.map(name => [name, []]))
  for (let turn = 0; turn <= rounds; turn++) {
    for (const name of names.map((_, i) => names[(i + turn) % names.length])) {
      progress(`round ${turn} of ${rounds}: ${name}`)
      const slot = await during(FLOODS[name], port, attacker)
      if (turn > 0) slots[name].push(slot)
    }
  }
  return slots
}

async function during({ kind, mark = '' }, port, attacker) {
  const { token } = await ask(port, '/write/99', '', '')
  const startedAt = performance.now()
  if (kind !== undefined) attacker.send({ port, kind, token: token + mark })
  await authorsAtWork(port, 300)
  const measured = await authorsAtWork(port, 2_000)
  attacker.send({})
  const [responses] = await once(attacker, 'message')
  return { ...measured, floodPerSecond: (responses * 1_000) / (performance.now() - startedAt) }
}

/** Each author writes, reads that back, and pauses. */
async function authorsAtWork(port, forMs) {
  const end = performance.now() + forMs
  const measured = { readMs: [], failed: 0 }
  const author = async (_, id) => {
    let token = ''
    while (performance.now() < end) {
      await sleep(2 * PAUSE_MS * Math.random())
      const written = await ask(port, `/write/${id}`, `author ${id}`, token)
      const startedAt = performance.now()
      const read = await ask(port, `/read/${id}`, `author ${id}`, written.token)
      measured.readMs.push(performance.now() - startedAt)
      if (!(read.version >= written.version)) measured.failed++
      token = read.token
    }
  }
  await Promise.all(Array.from({ length: AUTHORS }, author))
  return measured
}

async function ask(port, path, user, token) {
  const [response] = await once(get({ host: '127.0.0.1', port, path, headers: { user, 'tidemark-token': token } }), 'response')
  return { version: Number(await text(response)), token: response.headers['tidemark-token'] ?? token }
}

function summary(slots, calm) {
  const p99 = ({ readMs }) => percentile(readMs, 99)
  const toCalm = slots.map((slot, i) => p99(slot) / p99(calm[i]))
  return {
    readP50Ms: round(median(slots.flatMap(({ readMs }) => readMs)), 1),
    readP99Ms: round(median(slots.map(p99)), 1),
    p99ToCalm: spread(toCalm, 1),
    failed: slots.reduce((sum, { failed }) => sum + failed, 0),
    floodPerSecond: round(median(slots.map(({ floodPerSecond }) => floodPerSecond)), 0),
  }
}

function print(runs) {
  const row = (pool, flood, ...cells) =>
    pool.padEnd(12) + flood.padEnd(22) + cells.map(cell => String(cell).padStart(10)).join('')
  const rows = runs.map(({ pool, flood, readP50Ms, readP99Ms, p99ToCalm: { median, min, max }, failed, floodPerSecond }) =>
    row(pool, flood, readP50Ms, readP99Ms, median, min, max, failed, floodPerSecond),
  )
  const head = row('', 'flood', 'p50 ms', 'p99 ms', 'to calm', 'min', 'max', 'failed', 'flood/s')
  return [`the reads of ${AUTHORS} authors, while one client floods the application`, '', head, ...rows].join('\n')
}
