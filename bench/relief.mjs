// How much of the primary's CPU each way to use a replica saves, under one fixed load of ordinary pages. Linux only: it reads /proc.
import { readFileSync } from 'node:fs'
import { startCluster } from '../dist/testing/index.js'
import { atRate } from './latest/load.mjs'
import { machine, postgresOf } from './machine.mjs'
import { median, rangeOf, round } from './measure.mjs'
import { watchChildren } from './proxy/processes.mjs'
import { PAGES_PER_SECOND, Pages, SCHEMA } from './relief/load.mjs'
import { tables } from './relief/tables.mjs'
import { PIN_MS, PLAIN, WAYS } from './relief/ways.mjs'

/** The last lag is longer than the pin. */
const LAGS = [0, 30, 3_000]

export async function run({ quick, rounds = quick ? 1 : 3, only, progress }) {
  const slotMs = quick ? 500 : 2_000
  const names = Object.keys(WAYS).filter(name => name === PLAIN || (only?.some(text => name.includes(text)) ?? true))
  const cluster = await startCluster({ replicas: 1 })
  const ways = new Map()
  try {
    await cluster.query('primary', SCHEMA)
    await cluster.query('primary', 'vacuum analyze')
    await cluster.caughtUp()
    const context = { pid: await postmasterOf(cluster), port: Number(new URL(cluster.url('primary')).port), slotMs }
    for (const name of names) {
      progress(`warming up: ${name}`)
      const way = { ...(await WAYS[name](cluster.urls)), pages: new Pages() }
      ways.set(name, way)
      await load(way, slotMs)
    }
    const rows = []
    for (const lagMs of LAGS) {
      await cluster.lag('replica-1', lagMs)
      // After this time, the way's own writes have filled the lag and the pin.
      const settleMs = Math.max(lagMs, quick ? 0 : PIN_MS)
      const turns = []
      for (let number = 1; number <= rounds; number++) {
        for (const [option, way] of ways) {
          progress(`lag ${lagMs} ms, round ${number} of ${rounds}: ${option}`)
          turns.push({ option, number, ...(await turn(way, { ...context, settleMs })) })
        }
      }
      rows.push(...names.map(option => ({ option, lagMs, ...summary(turns, option) })))
    }
    const result = { machine: machine(await postgresOf(cluster)), pagesPerSecond: PAGES_PER_SECOND, slotMs, rounds, rows }
    return { result, table: tables(result) }
  } finally {
    await Promise.allSettled([...ways.values()].map(way => way.close()))
    await cluster.close()
  }
}

async function postmasterOf(cluster) {
  const [{ data_directory: directory }] = await cluster.query('primary', 'show data_directory')
  return readFileSync(`${directory}/postmaster.pid`, 'utf8').split('\n')[0]
}

const load = (way, forMs) => atRate(PAGES_PER_SECOND, forMs, () => way.pages.next(way))

/** Missed writes count while the way settles, too. */
async function turn(way, { pid, port, slotMs, settleMs }) {
  const early = await load(way, settleMs)
  const usedUs = watchChildren(pid)
  const pages = await load(way, slotMs)
  const ports = pages.flatMap(page => page.ports)
  const checked = [...early, ...pages]
  return {
    primaryUs: usedUs() / pages.length,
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
    ...Object.fromEntries(['primaryUs', 'replicaShare', 'pageMs', 'writeMs'].map(key => [key, middle(key)])),
    primaryToPlain: round(median(toPlain), 3),
    primaryToPlainRange: rangeOf(toPlain),
    checked: sum('checked'),
    missed: sum('missed'),
  }
}
