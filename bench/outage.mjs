// What a failing replica or a switchover costs an application, for each way to use replicas. Linux only: it reads /proc.
import { setTimeout as sleep } from 'node:timers/promises'
import { startCluster } from '../dist/testing/index.js'
import { atRate, busily } from './latest/load.mjs'
import { machine, postgresOf } from './machine.mjs'
import { median, round } from './measure.mjs'
import { ANSWER_BYTES, PAGES_PER_SECOND, pagesOf, SCHEMA } from './outage/load.mjs'
import { switchover } from './outage/switchover.mjs'
import { tables } from './outage/tables.mjs'
import { library, PLAIN, REMOTE_APPLY, settingsFor, WAYS } from './relief/ways.mjs'
import { unsaturatedMs, watchBusy } from './saturation.mjs'

const OURS = ['sessions', 'commit wait', 'proxy, commit wait']
/** These pages are not HTTP requests, and commit wait needs no session. */
const WITHOUT_HTTP = { 'commit wait': urls => library(urls, { guarantee: 'commit-wait' }) }
const FAULTY = 'replica-2'
/** A phase is judged by this many steps at its end. A step is a second, unless the run is quick. */
const MEASURED_STEPS = 3
const PHASES = [
  { name: 'healthy', steps: 4, begin: async () => {} },
  { name: 'dead', steps: 8, begin: cluster => cluster.kill(FAULTY) },
  { name: 'back', steps: 9, begin: cluster => cluster.start(FAULTY) },
  { name: '3 s lag', steps: 8, begin: cluster => cluster.lag(FAULTY, 3_000) },
  { name: 'recovered', steps: 11, begin: cluster => cluster.lag(FAULTY, 0) },
]
const SICK = 'replica-1'
const SLOW_READ_MS = 200
/** A replica counts as stuck after 30 s, which a quick run does not reach. */
const SICK_PHASES = [
  { name: 'healthy', steps: 4, begin: async () => {} },
  { name: 'overloaded', steps: 8, begin: cluster => cluster.slow(SICK, (ANSWER_BYTES * 1_000) / SLOW_READ_MS) },
  { name: 'relieved', steps: 8, begin: cluster => cluster.heal(SICK) },
  { name: 'stuck', steps: 36, begin: cluster => cluster.pauseReceiver(SICK) },
]
const ONE_OF_TWO = { replicas: 2, faulty: FAULTY, phases: PHASES, options: [PLAIN, REMOTE_APPLY, ...OURS], isSick: false }
/** The sick replica is the only one, so that the primary must help out. */
const THE_ONLY_ONE = { replicas: 1, faulty: SICK, phases: SICK_PHASES, options: OURS, isSick: true }
const WARM_UP_STEPS = 3
const WARM_UP_CLIENTS = 8

export async function run({ quick, only, rate = PAGES_PER_SECOND, progress }) {
  const stepMs = quick ? 250 : 1_000
  const settings = { only, rate, stepMs, progress }
  const { postgres, rows } = await compare(ONE_OF_TWO, settings)
  const sick = { slowReadMs: SLOW_READ_MS, rows: (await compare(THE_ONLY_ONE, settings)).rows }
  const result = { machine: machine(postgres), pagesPerSecond: rate, stepMs, rows, sick, switchover: await switchover(settings) }
  return { result, table: tables(result) }
}

async function compare({ replicas, faulty, phases, options, isSick }, { only, rate, stepMs, progress }) {
  const cluster = await startCluster({
    replicas,
    links: isSick,
    settings: { ...settingsFor(replicas), hot_standby_feedback: 'on' },
  })
  try {
    await cluster.query('primary', SCHEMA)
    const urls = cluster.nodes.map(node => cluster.url(node, { direct: node !== faulty }))
    const faultyPort = Number(new URL(cluster.url(faulty, { direct: true })).port)
    const rows = []
    for (const option of options.filter(name => only?.some(text => name.includes(text)) ?? true)) {
      await cluster.caughtUp()
      const way = await (WITHOUT_HTTP[option] ?? WAYS[option])(urls)
      const context = { cluster, phases, isSick, rate, stepMs, progress: phase => progress(`${option}: ${phase}`) }
      rows.push({ option, ...summary(await play(way, context).finally(way.close), phases, faultyPort) })
      if (isSick) await cluster.resumeReceiver(faulty)
    }
    return { postgres: await postgresOf(cluster), rows }
  } finally {
    await cluster.close()
  }
}

/** Returns the steps, each with the pages that began in it. The load waits neither for earlier pages nor for a fault. */
async function play(way, { cluster, phases, isSick, rate, stepMs, progress }) {
  const nextPage = pagesOf(way, isSick)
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
  for (const phase of phases) {
    progress(phase.name)
    await Promise.all([phase.begin(cluster), load(phase)])
  }
  return Promise.all(steps.map(async step => ({ ...step, pages: await step.pages })))
}

function summary(played, phases, faultyPort) {
  const medianIn = ({ pages }, key) => median(pages.map(page => page[key]))
  const steps = played.map(step => ({ ...step, writeMs: medianIn(step, 'writeMs'), pageMs: medianIn(step, 'pageMs') }))
  const pages = steps.flatMap(step => step.pages)
  const failedIn = some => some.filter(page => page.error !== undefined).length
  const phaseOf = ({ name }) => {
    const measured = steps.filter(step => step.phase === name).slice(-MEASURED_STEPS)
    const ports = measured.flatMap(step => step.pages).flatMap(page => page.port ?? [])
    const faultyShare = round(ports.filter(port => port === faultyPort).length / Math.max(1, ports.length), 3)
    return { name, writeMs: unsaturatedMs(measured, 'writeMs'), pageMs: unsaturatedMs(measured, 'pageMs'), faultyShare }
  }
  return {
    pages: pages.length,
    failed: failedIn(pages),
    missed: pages.filter(page => page.missed).length,
    errors: [...new Set(pages.flatMap(page => page.error ?? []))],
    phases: phases.map(phaseOf),
    steps: steps.map(step => ({
      phase: step.phase,
      busy: step.busy,
      writeMs: unsaturatedMs([step], 'writeMs'),
      failed: failedIn(step.pages),
    })),
  }
}
