// A planned switchover: the primary shuts down, and a replica is promoted a little later.
import { setTimeout as sleep } from 'node:timers/promises'
import { startCluster } from '../../dist/testing/index.js'
import { atRate, busily } from '../latest/load.mjs'
import { round } from '../measure.mjs'
import { library, PLAIN, sessions, WAYS } from '../relief/ways.mjs'
import { pagesOf, SCHEMA } from './load.mjs'

const PATIENT = { failoverWaitMs: 10_000 }
const OPTIONS = {
  [PLAIN]: WAYS[PLAIN],
  sessions: WAYS.sessions,
  'sessions, failoverWaitMs': urls => sessions(urls, PATIENT),
  'commit wait, failoverWaitMs': urls => library(urls, { guarantee: 'commit-wait', ...PATIENT }),
  'proxy, commit wait': WAYS['proxy, commit wait'],
}
const SUCCESSOR = 'replica-1'
const STEPS = { warmUp: 2, before: 1, gap: 2, all: 7 }
const WARM_UP_CLIENTS = 4

export async function switchover({ only, rate, stepMs, progress }) {
  const isChosen = option => only?.some(text => `switchover: ${option}`.includes(text)) ?? true
  const rows = []
  for (const option of Object.keys(OPTIONS).filter(isChosen)) {
    progress(`${option}: switchover`)
    const cluster = await startCluster({ replicas: 2 })
    rows.push(await measure(cluster, option, rate, stepMs).finally(() => cluster.close()))
  }
  return { gapMs: STEPS.gap * stepMs, rows }
}

async function measure(cluster, option, rate, stepMs) {
  await cluster.query('primary', SCHEMA)
  await cluster.caughtUp()
  const way = await OPTIONS[option](cluster.urls)
  const nextPage = pagesOf(way)

  async function switchOver() {
    await sleep(STEPS.before * stepMs)
    await cluster.stop('primary')
    await sleep(STEPS.gap * stepMs)
    // The best case for a plain pool: its address leads to the new primary without any delay.
    if (option === PLAIN) way.pool.options.connectionString = cluster.url(SUCCESSOR)
    await cluster.promote(SUCCESSOR)
  }

  try {
    await busily(WARM_UP_CLIENTS, STEPS.warmUp * stepMs, nextPage)
    const [pages] = await Promise.all([atRate(rate, STEPS.all * stepMs, nextPage), switchOver()])
    const errors = pages.flatMap(page => page.error ?? [])
    return {
      option,
      pages: pages.length,
      failed: errors.length,
      missed: pages.filter(page => page.missed).length,
      slowestMs: round(Math.max(...pages.map(page => page.pageMs)), 0),
      errors: [...new Set(errors)],
    }
  } finally {
    await way.close()
  }
}
