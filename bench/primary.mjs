// What Tidemark costs the primary while no replica serves: in a dry run, and at a long lag. Linux only: it reads /proc.
//
// primary/habits.mjs measures single statements, and this file a whole process.
// Each mode has its own cluster, and the modes take turns of a few pages. So they share the machine's noise, and each
// primary's CPU time includes all that its mode does in the background.
import { startCluster } from '../dist/testing/index.js'
import { atRate } from './latest/load.mjs'
import { machine, postgresOf } from './machine.mjs'
import { isChosen, median, rangeOf, round, spread } from './measure.mjs'
import { primary as tableOf } from './page/blocks.mjs'
import { measureHabits } from './primary/habits.mjs'
import { OTHER_TABLES, useOtherTables } from './primary/other-tables.mjs'
import { watchAllChildren } from './proxy/processes.mjs'
import { Pages, SCHEMA } from './relief/load.mjs'
import { library, PLAIN, proxy, sessions, WAYS, withoutTokens } from './relief/ways.mjs'
import { postmasterOf } from './relief.mjs'

const PAGES_PER_SECOND = 50
/** They arrive together, as a browser's calls to an API do. */
const PAGES_PER_TURN = 6
/** Long enough for a lagging replica to fall out of sync. */
const SETTLE_MS = 5_000
/** A pause between two turns must not let the monitor rest. */
const AWAKE = { idleAfterMs: 60_000 }
const DRY_RUN = { ...AWAKE, useReplicas: false }

const SITUATIONS = [
  {
    lagMs: 30,
    modes: {
      'dry run, default': urls => library(urls, DRY_RUN),
      'dry run, sessions': urls => sessions(urls, DRY_RUN),
      'dry run, commit wait': urls => library(urls, { ...DRY_RUN, guarantee: 'commit-wait' }),
      'dry run, proxy with commit wait': urls => proxy(urls, ['--guarantee', 'commit-wait', '--no-replicas']),
    },
  },
  {
    lagMs: 3_000,
    modes: {
      '3 s lag, default': urls => library(urls, AWAKE),
      '3 s lag, sessions with an API key': urls => withoutTokens(urls, AWAKE),
      '3 s lag, commit wait': urls => library(urls, { ...AWAKE, guarantee: 'commit-wait' }),
      '3 s lag, proxy with commit wait': WAYS['proxy, commit wait'],
    },
  },
]

export async function run({ quick, rounds = quick ? 3 : 7, rate = PAGES_PER_SECOND, only, progress }) {
  const habits = await measureHabits({ quick, rounds, only, progress })
  const { rows, postgres } = await measureProcesses(only, { quick, rounds, rate, roundMs: quick ? 3_000 : 5_000, progress })
  if (habits.length + rows.length === 0) {
    throw new Error("--only matches no row. Try 'habits', 'PostgreSQL', 'PgBouncer', 'MySQL', 'dry run' or 'lag'")
  }

  const result = { machine: machine(postgres), pagesPerSecond: rate, rounds, habits, rows }
  return { result, table: tableOf(result) }
}

async function measureProcesses(only, settings) {
  const clusters = []
  try {
    const rows = []
    for (const { lagMs, modes } of SITUATIONS) {
      const chosen = Object.entries(modes).filter(([name]) => isChosen(name, only))
      if (chosen.length === 0) continue

      while (clusters.length <= chosen.length) await addCluster(clusters)
      for (const cluster of clusters) await cluster.lag('replica-1', lagMs)
      rows.push(...(await compare([[PLAIN, WAYS[PLAIN]], ...chosen], clusters, settings)))
    }
    return { rows, postgres: clusters[0] && (await postgresOf(clusters[0])) }
  } finally {
    await Promise.all(clusters.map(cluster => cluster.close()))
  }
}

async function addCluster(clusters) {
  const cluster = await startCluster({ replicas: 1, settings: { autovacuum: 'off' } })
  clusters.push(cluster)
  await cluster.query('primary', SCHEMA)
  await cluster.query('primary', OTHER_TABLES)
  await cluster.query('primary', 'vacuum analyze')
  await cluster.caughtUp()
}

/** The first mode is the baseline. */
async function compare(modes, clusters, { quick, rounds, rate, roundMs, progress }) {
  const sites = []
  try {
    for (const [at, [name, open]] of modes.entries()) {
      progress(`warming up: ${name}`)
      const cluster = clusters[at]
      const port = Number(new URL(cluster.url('primary')).port)
      const way = await open(cluster.urls)
      const pages = await Pages.of(way)
      sites.push({ name, way, pages, port, pid: await postmasterOf(cluster) })
      await useOtherTables(way)
      await pages.warmUp(quick)
    }
    await measureRound(sites, rate, SETTLE_MS)

    const samples = []
    for (let number = 1; number <= rounds; number++) {
      progress(`round ${number} of ${rounds}`)
      samples.push(await measureRound(sites, rate, roundMs))
    }
    return sites.map(({ name }, at) => ({ mode: name, ...summary(samples, at) })).slice(1)
  } finally {
    for (const { pages } of sites) pages.close()
    await Promise.allSettled(sites.map(({ way }) => way.close()))
  }
}

async function measureRound(sites, rate, roundMs) {
  const watches = sites.map(({ pid }) => watchAllChildren(pid))
  const takeTurn = ({ pages }) => Promise.all(Array.from({ length: PAGES_PER_TURN }, () => pages.next()))
  let turn = 0
  const turns = await atRate((rate * sites.length) / PAGES_PER_TURN, roundMs, () => takeTurn(sites[turn++ % sites.length]))

  return sites.map(({ port }, at) => {
    const pages = turns.filter((_, index) => index % sites.length === at).flat()
    const ports = pages.flatMap(page => page.ports)
    return { us: watches[at]() / pages.length, primaryShare: ports.filter(each => each === port).length / ports.length }
  })
}

/** Each ratio and difference is taken within a round. */
function summary(samples, at) {
  const addedUs = samples.map(sample => sample[at].us - sample[0].us)
  return {
    toPlain: spread(samples.map(sample => sample[at].us / sample[0].us)),
    addedUs: round(median(addedUs), 0),
    addedUsRange: rangeOf(addedUs, 0),
    primaryShare: round(median(samples.map(sample => sample[at].primaryShare)), 3),
  }
}
