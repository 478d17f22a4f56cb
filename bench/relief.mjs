// How much of the primary's CPU each way to use a replica saves, under one fixed load of ordinary pages. Linux only: it reads /proc.
import { readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { startCluster } from '../dist/testing/index.js'
import { atRate } from './latest/load.mjs'
import { machine, postgresOf } from './machine.mjs'
import { median, rangeOf, round } from './measure.mjs'
import { watchChildren } from './proxy/processes.mjs'
import { PAGES_PER_SECOND, Pages, SCHEMA } from './relief/load.mjs'
import { hasRedis } from './relief/redis.mjs'
import { MAIN_LAG_MS, tables } from './relief/tables.mjs'
import { PIN_MS, PLAIN, REDIS, settingsFor, TIMER, WAYS } from './relief/ways.mjs'
import { unsaturatedMs, watchBusy } from './saturation.mjs'

/** The last is longer than the pin. */
const LAGS = [0, MAIN_LAG_MS, 3_000]

export async function run({ only, ...options }) {
  const result = await measure({ ...options, names: namesOf(only), slotMs: options.quick ? 500 : 2_000 })
  return { result, table: tables(result) }
}

async function measure({ names, slotMs, quick, rounds = quick ? 1 : 3, rate = PAGES_PER_SECOND, progress }) {
  // At the long lag, `remote_apply` holds the connections of three seconds' writes. It gets enough for five.
  const maxWrites = Math.ceil(rate / 2)
  const cluster = await startCluster({ replicas: 1, settings: { ...settingsFor(1), max_connections: `${200 + maxWrites}` } })
  const ways = new Map()
  try {
    await cluster.query('primary', SCHEMA)
    await cluster.query('primary', 'vacuum analyze')
    await cluster.caughtUp()
    const context = { pid: await postmasterOf(cluster), port: Number(new URL(cluster.url('primary')).port), rate, slotMs }
    for (const name of names) {
      progress(`warming up: ${name}`)
      const way = await WAYS[name](cluster.urls, { maxWrites })
      ways.set(name, way)
      way.pages = await Pages.of(way)
      await way.pages.warmUp(quick)
    }
    const rows = []
    for (const lagMs of LAGS) {
      await cluster.lag('replica-1', lagMs)
      const count = lagMs === MAIN_LAG_MS ? rounds : 1
      const turns = []
      for (let number = 1; number <= count; number++) {
        for (const [option, way] of ways) {
          progress(`lag ${lagMs} ms, round ${number} of ${count}: ${option}`)
          // After this time, the way is awake, and its own writes have filled the lag and the pin.
          const settleMs = Math.max(lagMs + slotMs / 2, option === TIMER ? PIN_MS : 0)
          turns.push({ option, number, ...(await turn(way, { ...context, settleMs })) })
        }
      }
      rows.push(...names.map(option => ({ option, lagMs, ...summary(turns, option) })))
    }
    return { machine: machine(await postgresOf(cluster)), pagesPerSecond: rate, slotMs, rounds, rows }
  } finally {
    for (const way of ways.values()) way.pages?.close()
    await Promise.allSettled([...ways.values()].map(way => way.close()))
    await cluster.close()
  }
}

function namesOf(only) {
  const names = Object.keys(WAYS).filter(name => name === PLAIN || (only?.some(text => name.includes(text)) ?? true))
  if (!names.includes(REDIS) || hasRedis()) return names
  console.error(`bench: '${REDIS}' is left out, since there is no redis-server. Run: npm run setup:servers`)
  return names.filter(name => name !== REDIS)
}

export async function postmasterOf(cluster) {
  const [{ data_directory: directory }] = await cluster.query('primary', 'show data_directory')
  return readFileSync(`${directory}/postmaster.pid`, 'utf8').split('\n')[0]
}

/** Missed writes count while the way settles, too. */
async function turn(way, { pid, port, rate, slotMs, settleMs }) {
  const watch = async () => {
    await sleep(settleMs)
    const [usedUs, busy, from] = [watchChildren(pid), watchBusy(way.pid), performance.now()]
    await sleep(slotMs)
    return { from, to: performance.now(), busy: busy(), usedUs: usedUs() }
  }
  const [checked, { from, to, busy, usedUs }] = await Promise.all([
    atRate(rate, settleMs + slotMs, () => way.pages.next()),
    watch(),
  ])
  // By their end: on a saturated machine, pages that only queue would make the primary seem cheap.
  const pages = checked.filter(({ startedAt, ms }) => startedAt + ms >= from && startedAt + ms <= to)
  const ports = pages.flatMap(page => page.ports)
  return {
    busy,
    primaryUs: usedUs / pages.length,
    replicaShare: ports.filter(each => each !== port).length / ports.length,
    pageMs: median(pages.map(({ ms }) => ms)),
    writeMs: median(pages.flatMap(({ writeMs }) => writeMs ?? [])),
    checked: checked.length,
    missed: checked.filter(({ missed }) => missed).length,
  }
}

/** Medians of the rounds. Each ratio is taken within a round. */
function summary(turns, option) {
  const own = turns.filter(each => each.option === option)
  const plainOf = ({ number }) => turns.find(each => each.option === PLAIN && each.number === number)
  const middle = key => round(median(own.map(each => each[key])), 3)
  const toPlain = own.map(each => each.primaryUs / plainOf(each).primaryUs)
  const sum = key => own.reduce((total, each) => total + each[key], 0)
  return {
    ...Object.fromEntries(['primaryUs', 'replicaShare', 'busy'].map(key => [key, middle(key)])),
    pageMs: unsaturatedMs(own, 'pageMs'),
    writeMs: unsaturatedMs(own, 'writeMs'),
    primaryToPlain: round(median(toPlain), 3),
    primaryToPlainRange: rangeOf(toPlain),
    checked: sum('checked'),
    missed: sum('missed'),
  }
}
