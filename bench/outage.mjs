// What a replica that dies or lags costs an application, for each way to use replicas. Linux only: it reads /proc.
import { setTimeout as sleep } from 'node:timers/promises'
import { startCluster } from '../dist/testing/index.js'
import { atRate, busily } from './latest/load.mjs'
import { machine, postgresOf } from './machine.mjs'
import { median, round } from './measure.mjs'
import { PAGES_PER_SECOND, pagesOf, SCHEMA } from './outage/load.mjs'
import { tables } from './outage/tables.mjs'
import { PLAIN, REMOTE_APPLY, settingsFor, WAYS } from './relief/ways.mjs'
import { unsaturatedMs, watchBusy } from './saturation.mjs'

const COMPARED = [PLAIN, REMOTE_APPLY, 'sessions', 'commit wait', 'proxy, commit wait']
const FAULTY = 'replica-2'
/** A phase is judged by this many steps at its end. A step is a second, unless the run is quick. */
const JUDGED_STEPS = 3
const PHASES = [
  { name: 'healthy', steps: 4, begin: async () => {} },
  { name: 'dead', steps: 8, begin: cluster => cluster.kill(FAULTY) },
  { name: 'back', steps: 9, begin: cluster => cluster.start(FAULTY) },
  { name: '3 s lag', steps: 8, begin: cluster => cluster.lag(FAULTY, 3_000) },
  { name: 'recovered', steps: 11, begin: cluster => cluster.lag(FAULTY, 0) },
]
const WARM_UP_STEPS = 3
const WARM_UP_CLIENTS = 8

export async function run({ quick, only, rate = PAGES_PER_SECOND, progress }) {
  const stepMs = quick ? 250 : 1_000
  const cluster = await startCluster({ replicas: 2, settings: { ...settingsFor(2), hot_standby_feedback: 'on' } })
  try {
    await cluster.query('primary', SCHEMA)
    const rows = []
    for (const option of COMPARED.filter(name => only?.some(text => name.includes(text)) ?? true)) {
      await cluster.caughtUp()
      const way = await WAYS[option](cluster.urls)
      const context = { cluster, rate, stepMs, progress: phase => progress(`${option}: ${phase}`) }
      rows.push({ option, ...summary(await play(way, context).finally(way.close), cluster) })
    }
    const result = { machine: machine(await postgresOf(cluster)), pagesPerSecond: rate, stepMs, rows }
    return { result, table: tables(result) }
  } finally {
    await cluster.close()
  }
}

/** Returns the steps, each with the pages that began in it. The load waits neither for earlier pages nor for a fault. */
async function play(way, { cluster, rate, stepMs, progress }) {
  const nextPage = pagesOf(way)
  await busily(WARM_UP_CLIENTS, WARM_UP_STEPS * stepMs, nextPage)
  const steps = []
  const load = async ({ name, steps: count }) => {
    for (let i = 0; i < count; i++) {
      const busy = watchBusy(way.pid)
      const pages = atRate(rate, stepMs, nextPage)
      await sleep(stepMs)
      steps.push({ phase: name, busy: busy(), pages })
    }
  }
  for (const phase of PHASES) {
    progress(phase.name)
    await Promise.all([phase.begin(cluster), load(phase)])
  }
  return Promise.all(steps.map(async step => ({ ...step, pages: await step.pages })))
}

function summary(played, cluster) {
  const faultyPort = Number(new URL(cluster.url(FAULTY)).port)
  const steps = played.map(step => ({ ...step, writeMs: median(step.pages.map(page => page.writeMs)) }))
  const pages = steps.flatMap(step => step.pages)
  const failedIn = some => some.filter(page => page.error !== undefined).length
  const phaseOf = ({ name }) => {
    const judged = steps.filter(step => step.phase === name).slice(-JUDGED_STEPS)
    const ports = judged.flatMap(step => step.pages).flatMap(page => page.port ?? [])
    const faultyShare = round(ports.filter(port => port === faultyPort).length / Math.max(1, ports.length), 3)
    return { name, writeMs: unsaturatedMs(judged, 'writeMs'), faultyShare }
  }
  return {
    pages: pages.length,
    failed: failedIn(pages),
    missed: pages.filter(page => page.missed).length,
    errors: [...new Set(pages.flatMap(page => page.error ?? []))],
    phases: PHASES.map(phaseOf),
    steps: steps.map(step => ({
      phase: step.phase,
      busy: step.busy,
      writeMs: unsaturatedMs([step], 'writeMs'),
      failed: failedIn(step.pages),
    })),
  }
}
