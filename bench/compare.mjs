// Compares Tidemark with the other ways to read from replicas. They take turns with the same HTTP application, users and servers.
import { startCluster } from '../dist/testing/index.js'
import { AppProcess } from './compare/app-process.mjs'
import { Positions } from './compare/floor.mjs'
import { createPhotos, load, MIXES, USERS } from './compare/load.mjs'
import { MAIN_OPTIONS, OPTIONS } from './compare/options.mjs'
import { pgpoolMissing } from './compare/pgpool-options.mjs'
import { randomReplica, waitForLsn } from './compare/plain-options.mjs'
import { prismaMissing } from './compare/prisma-options.mjs'
import { print } from './compare/table.mjs'
import { machine, postgresOf } from './machine.mjs'
import { percentile, round, spread } from './measure.mjs'

export const CLIENTS = 16
export const REPLICAS = 2
const LAGS = [0, 50, 500, 'paused']
/** The basic situation. Each run changes one part of it. */
const AT = { lagMs: 500, mix: 'read-heavy' }

/** `warmUpMs`: once for each option. V8 needs seconds under load to compile all functions, and these do not count. */
const SIZES = {
  full: { rounds: 2, slotMs: 2_500, warmUpMs: 10_000, clients: [1, 4, 16, 64], replicas: [1, 2, 3, 4] },
  main: { rounds: 2, slotMs: 2_000, warmUpMs: 5_000 },
  quick: { rounds: 1, slotMs: 350, warmUpMs: 500, clients: [1, 16, 64], replicas: [1, 2, 4] },
}

export async function run({ quick, main, slotMs, rounds, only = [''], lag, mix, progress }) {
  const postgres = await postgresVersion()
  const waitForLsnMissing =
    postgres < 19 ? `WAIT FOR LSN needs PostgreSQL 19, and this is ${postgres} (set TIDEMARK_POSTGRES_BIN)` : undefined
  const available = (main ? MAIN_OPTIONS : OPTIONS).filter(option => waitForLsnMissing === undefined || option !== waitForLsn)
  const options = available.filter(({ name }) => only.some(text => name.includes(text)))
  const isPart = main || lag !== undefined || mix !== undefined
  const base = quick ? SIZES.quick : main ? SIZES.main : SIZES.full
  const sizes = { ...base, slotMs: slotMs ?? base.slotMs, rounds: rounds ?? base.rounds, options, main, lag, mix, isPart }
  const startedAt = performance.now()
  const apps = new Map()
  const runs = []
  let incomplete
  try {
    for (const { name } of options) apps.set(name, await AppProcess.start())
    const others = isPart ? [] : sizes.replicas.filter(each => each !== REPLICAS)
    for (const replicas of [REPLICAS, ...others]) {
      await onCluster(apps, replicas, cellsFor(replicas, sizes), sizes, progress, each => runs.push(...each))
    }
  } catch (error) {
    if (runs.length === 0) throw error
    // Keep the results so far, although the rest is missing.
    incomplete = String(error?.stack ?? error)
    process.exitCode = 1
  } finally {
    for (const app of apps.values()) app.stop()
  }
  const result = {
    machine: machine(postgres),
    minutes: round((performance.now() - startedAt) / 60_000, 1),
    users: USERS,
    slotMs: sizes.slotMs,
    rounds: sizes.rounds,
    options: options.map(({ name, why }) => ({ name, why })),
    ...(incomplete && { incomplete }),
    leftOut: [waitForLsnMissing, ...(main ? [] : [pgpoolMissing, prismaMissing])].filter(Boolean),
    runs,
  }
  return { result, table: print(result) }
}

/** Returns the major version of the PostgreSQL that test clusters run here. */
async function postgresVersion() {
  const cluster = await startCluster({ replicas: 0 })
  try {
    return await postgresOf(cluster)
  } finally {
    await cluster.close()
  }
}

/** Returns the situations to measure on a cluster with this number of replicas. */
function cellsFor(replicas, sizes) {
  const cell = over => ({ ...AT, clients: CLIENTS, ...over })
  if (replicas !== REPLICAS) return [cell()]
  const usual = sizes.main ? LAGS.filter(lagMs => lagMs !== 'paused') : LAGS
  const lags = sizes.lag === undefined ? usual : LAGS.filter(lagMs => String(lagMs) === sizes.lag)
  const mixes = sizes.mix === undefined ? Object.keys(MIXES) : [sizes.mix]
  const matrix = lags.flatMap(lagMs => mixes.map(mix => cell({ lagMs, mix })))
  if (sizes.isPart) return matrix
  return [...matrix, ...sizes.clients.filter(clients => clients !== CLIENTS).map(clients => cell({ clients }))]
}

async function onCluster(apps, replicas, cells, sizes, progress, done) {
  // Without feedback, a paused replica cancels all running reads when its replay resumes.
  const settings = { max_connections: '400', hot_standby_feedback: 'on' }
  const cluster = await startCluster({ replicas, durable: true, settings })
  const urls = {
    primary: cluster.url('primary'),
    replicas: cluster.nodes.filter(node => node !== 'primary').map(node => cluster.url(node)),
  }
  let positions
  try {
    await createPhotos(cluster)
    positions = await Positions.watch(urls)
    const context = { apps, positions, versions: new Map(), primaryPort: Number(new URL(urls.primary).port) }
    for (const [name, app] of apps) {
      progress(`${replicas} replicas, warming up: ${name}`)
      await app.ask('open', { name, urls })
      const forMs = replicas === REPLICAS ? sizes.warmUpMs : sizes.slotMs / 2
      await load(app.port, { clients: CLIENTS, writeShare: MIXES.balanced, versions: context.versions, forMs })
    }
    for (const cell of cells) {
      await setLag(cluster, cell.lagMs)
      done(await inTurn(context, { ...cell, replicas }, sizes, progress))
      await setLag(cluster, 0)
    }
  } finally {
    await Promise.allSettled([...apps.values()].map(app => app.ask('close')))
    await positions?.close()
    await cluster.close()
  }
}

async function setLag(cluster, lagMs) {
  const replicas = cluster.nodes.filter(node => node !== 'primary')
  await cluster.resume('replica-1')
  for (const node of replicas) await cluster.lag(node, lagMs === 'paused' ? 0 : lagMs)
  if (lagMs === 0) await cluster.caughtUp()
  if (lagMs === 'paused') await cluster.pause('replica-1')
}

async function inTurn(context, cell, sizes, progress) {
  const { rounds, options } = sizes
  const slots = new Map(options.map(({ name }) => [name, []]))
  for (let turn = 0; turn < rounds; turn++) {
    for (let i = 0; i < options.length; i++) {
      const { name } = options[(i + turn) % options.length]
      progress(`${cell.replicas} replicas, ${describe(cell)}, round ${turn + 1} of ${rounds}: ${name}`)
      slots.get(name).push(await measure(context, name, cell, sizes))
    }
  }
  const control = slots.get(randomReplica.name)
  return [...slots].map(([option, samples]) => ({
    ...summary(option, cell, samples),
    toRandomReplica: control && relativeTo(control, samples),
  }))
}

function describe({ lagMs, mix, clients }) {
  return `${lagMs === 'paused' ? 'one paused' : `lag ${lagMs} ms`}, ${mix}, ${clients} clients`
}

/** One turn of one option. A short load comes first and does not count: the process has been idle since its last turn. */
async function measure({ apps, positions, versions, primaryPort }, name, { clients, mix }, { slotMs }) {
  const app = apps.get(name)
  const work = { clients, writeShare: MIXES[mix], versions }
  await load(app.port, { ...work, forMs: slotMs / 4 })
  positions.reset()
  const before = await app.ask('cpu')
  const measured = await load(app.port, { ...work, forMs: slotMs })
  const after = await app.ask('cpu')
  const cpuUs = after.user + after.system - before.user - before.system
  // Wait for one more sample of the positions: the last reads need a later one.
  await new Promise(resolve => setTimeout(resolve, 30))
  const must = positions.mustNotBeReplicas(measured.ownReads)
  return { ...measured, cpuUs, must, byPrimary: measured.primary.get(primaryPort) ?? 0 }
}

const throughputOf = ({ readMs, writeMs, elapsedMs }) => ((readMs.length + writeMs.length) * 1_000) / elapsedMs

/** Divides each round of an option by the same round of the control. Returns the median, the lowest and the highest ratio. */
function relativeTo(control, slots) {
  const ratio = of =>
    spread(
      slots.map((slot, i) => of(slot) / of(control[i])),
      2,
    )
  return { throughput: ratio(throughputOf), readP99: ratio(({ readMs }) => percentile(readMs, 99)) }
}

function summary(option, { lagMs, mix, clients, replicas }, slots) {
  const sum = key => slots.reduce((total, each) => total + each[key], 0)
  const all = key => slots.flatMap(each => each[key])
  const [readMs, writeMs] = [all('readMs'), all('writeMs')]
  const requests = readMs.length + writeMs.length
  const share = count => (readMs.length === 0 ? 0 : round(count / readMs.length, 4))
  const at = (samples, percent) => (samples.length === 0 ? null : round(percentile(samples, percent), 2))
  return {
    option,
    lagMs,
    mix,
    clients,
    replicas,
    requests,
    failed: sum('failed'),
    errors: [...new Set(slots.flatMap(({ errors }) => [...errors]))].slice(0, 3),
    violationsPerMillion: round((sum('violations') / Math.max(1, readMs.length)) * 1e6, 0),
    primaryReadShare: share(sum('byPrimary')),
    floorShare: share(sum('must')),
    throughput: round((requests * 1_000) / sum('elapsedMs'), 0),
    throughputOfRounds: slots.map(each => round(throughputOf(each), 0)),
    readP50Ms: at(readMs, 50),
    readP95Ms: at(readMs, 95),
    readP99Ms: at(readMs, 99),
    writeP50Ms: at(writeMs, 50),
    writeP95Ms: at(writeMs, 95),
    writeP99Ms: at(writeMs, 99),
    cpuUs: round(sum('cpuUs') / Math.max(1, requests), 1),
  }
}
