// How much of the default's offload survives replication lag in a small auction site, with the library on PostgreSQL and MySQL,
// and through the proxy. Linux only: it reads /proc.
import { once } from 'node:events'
import { createServer } from 'node:http'
import { serve } from './lag/auction.mjs'
import { FULL_SPEED, LAGS_MS, lagTables, latenciesOf, nameOf, PLAIN_POOL, shareBetween } from './lag/report.mjs'
import { CHECKOUT, mysqlServers, postgresServers } from './lag/stacks.mjs'
import { atRate, busily } from './latest/load.mjs'
import { machine } from './machine.mjs'
import { isChosen, round } from './measure.mjs'
import { unpackBaseline } from './overhead/baseline.ts'

const BUSY_CLIENTS = 4
/** The drivers' default. The warmup opens all connections. */
const POOL_SIZE = 10
/** Milliseconds. */
const FULL = { warmUp: 3_000, settle: 1_000, paced: 5_000, fullSpeed: 2_500 }
const QUICK = { warmUp: 300, settle: 100, paced: 500, fullSpeed: 300 }

const STACKS = [
  { start: postgresServers, ways: { PostgreSQL: 'library', 'The proxy': 'proxy' } },
  { start: mysqlServers, ways: { MySQL: 'library' } },
]

export async function run({ quick, rate = 100, only, baseline, progress }) {
  const settings = { times: quick ? QUICK : FULL, rate, progress }
  const other = baseline && unpackBaseline(baseline, 0)
  const results = {}
  for (const { start, ways } of STACKS) {
    const chosen = Object.entries(ways).filter(([title]) => isChosen(title, only))
    if (chosen.length === 0) continue

    progress('starting the servers')
    const servers = await start()
    try {
      for (const [title, way] of chosen) results[title] = await compare(title, servers, variantsOf(servers, way, other), settings)
    } finally {
      await servers.cluster.close()
    }
  }

  const tables = Object.entries(results).map(([title, samples]) => lagTables(title, samples))
  if (tables.length === 0) throw new Error("--only matches no table. Try 'PostgreSQL', 'proxy' or 'MySQL'")
  return { result: { machine: machine(), ...settings.times, results }, table: tables.join('\n\n') }
}

/** The plain pool runs before and after the others. Only PostgreSQL has a grant for reading by table. */
function variantsOf(servers, way, other) {
  const plain = { name: PLAIN_POOL, lags: [undefined], open: servers.plain }
  const of = (build, version, isGranted) => ({
    name: nameOf(version, isGranted),
    lags: LAGS_MS,
    isGranted,
    open: () => servers[way](build),
  })
  return [
    plain,
    of(CHECKOUT, undefined, true),
    ...(servers.grant ? [of(CHECKOUT, undefined, false)] : []),
    ...(other ? [of(other.root, other.version, false)] : []),
    plain,
  ]
}

async function compare(title, servers, variants, { times, rate, progress }) {
  const samples = []
  for (const { name, lags, isGranted, open } of variants) {
    progress(`${title}: ${name}`)
    await servers.grant?.(isGranted)
    await servers.cluster.lag('replica-1', 0)
    await servers.cluster.caughtUp()
    await using site = await startSite(await open())
    await busily(POOL_SIZE, times.warmUp, site.request)

    for (const lagMs of lags) {
      await servers.cluster.lag('replica-1', lagMs ?? 0)
      await atRate(rate, times.settle, site.request)
      const paced = await measure(servers, site, () => atRate(rate, times.paced, site.request))
      const flatOut = await measure(servers, site, () => busily(BUSY_CLIENTS, times.fullSpeed, site.request))
      samples.push({ name, lagMs, load: `${rate} requests/s`, ...paced }, { name, lagMs, load: FULL_SPEED, ...flatOut })
    }
  }
  return samples
}

/** The site is a real HTTP server without Tidemark's middleware, because the default tells requests apart by itself. */
async function startSite(way) {
  let requests = 0
  const server = createServer(async (_request, response) => {
    const result = await serve(way, requests++).catch(error => ({ error: error.message }))
    response.end(JSON.stringify(result ?? {}))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')

  return {
    reads: way.reads,
    async request() {
      const sentAt = performance.now()
      const reply = await (await fetch(`http://127.0.0.1:${server.address().port}`)).json()
      return { ...reply, ms: performance.now() - sentAt }
    },
    async [Symbol.asyncDispose]() {
      await server[Symbol.asyncDispose]()
      await way.close()
    },
  }
}

async function measure(servers, site, work) {
  const [before, primaryUs, begunAt] = [await site.reads(), servers.watchPrimary(), performance.now()]
  const replies = await work()
  return {
    primaryCost: round(primaryUs() / replies.length, 1),
    perSecond: Math.round((1_000 * replies.length) / (performance.now() - begunAt)),
    replicaShare: shareBetween(before, await site.reads()),
    ...latenciesOf(replies.map(({ ms }) => ms)),
    checked: replies.filter(({ hasWrite }) => hasWrite !== undefined).length,
    missed: replies.filter(({ hasWrite }) => hasWrite === false).length,
    errors: replies.filter(({ error }) => error !== undefined).length,
  }
}
