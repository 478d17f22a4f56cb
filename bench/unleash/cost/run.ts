/**
 * Measures what Tidemark costs Unleash's own process. All processes stay alive and take short turns, so that changes in the
 * machine's speed affect them alike. Linux only: it reads /proc.
 */
import { peakMb } from '../../proxy/processes.mjs'
import { withDeployment } from '../deployment.js'
import { UNLEASH_VERSION } from '../install.js'
import { Load } from '../load.js'
import { type Mode, PLAIN } from '../modes.js'
import { type Accounts, prepare } from '../prepare.js'
import { LAGS_MS } from '../result.js'
import { copyDatabase, PATIENTLY, REPLICA, type Servers, withServers } from '../servers.js'
import { installBuilds, machineOf, type Options, type Report, type Variant, variantsOf } from '../setup.js'
import { mixFor } from '../turn.js'
import { type Result, type Sample, type Series, TURNS_PER_ROUND } from './result.js'
import { tables } from './tables.js'
import { type Application, takeTurn } from './turn.js'

const MODES: readonly Mode[] = ['sessions', 'commit wait']
/** Leaves at least half of two cores idle. */
const RATE = 20
const ROUNDS = 5
/** A slow machine stops early, so that a run takes about ten minutes. */
const WARM_UP = { requests: 4_000, step: 200, limitMs: 210_000 }

type Running = Application & Variant

export async function run(options: Options): Promise<Report> {
  const { quick, progress, rate = RATE, rounds = quick ? 1 : ROUNDS } = options
  const { build, other } = installBuilds(options)
  const variants: Variant[] = [{ mode: PLAIN, build }, ...variantsOf(MODES, build, other)]

  progress('creating accounts and flags')
  return withServers(async servers => {
    const accounts = await prepare(servers, build)
    await servers.cluster.lag(REPLICA, LAGS_MS.low)
    const measured = await withAll(servers, accounts, variants, async all => {
      progress('warming up')
      const warmUp = quick ? 0 : await warmUpAll(all, rate)
      return { warmUp, series: await measure(all, rate, rounds, progress) }
    })

    const result: Result = { machine: await machineOf(servers, build), unleash: UNLEASH_VERSION, rate, rounds, ...measured }
    return { result, table: tables(result) }
  })
}

/** Each process gets a database of its own, because it would reload its flags after the others' writes. */
async function withAll<T>(
  original: Servers,
  accounts: Accounts,
  [variant, ...remaining]: readonly Variant[],
  work: (all: Running[]) => Promise<T>,
): Promise<T> {
  if (variant === undefined) return work([])

  const servers = await copyDatabase(original, `unleash_${remaining.length}`)
  await servers.cluster.caughtUp(undefined, PATIENTLY)
  return withDeployment(servers, variant, async deployment => {
    const running = { ...variant, servers, deployment, mix: await mixFor(servers, accounts, deployment) }
    return withAll(original, accounts, remaining, others => work([running, ...others]))
  })
}

/** Resolves to the number of requests that each process has served at full speed. */
async function warmUpAll(all: readonly Running[], rate: number): Promise<number> {
  const endsAt = performance.now() + WARM_UP.limitMs
  let sent = 0
  while (sent < WARM_UP.requests && performance.now() < endsAt) {
    sent += WARM_UP.step
    await Promise.all(all.map(({ mix }) => new Load(mix, WARM_UP.step, sent).flatOut()))
  }
  await Promise.all(all.map(({ deployment }) => deployment.flush()))

  // The replica has been overloaded, and routing needs a moment to return to normal.
  for (const running of all) await takeTurn(running, rate, sent)
  return sent
}

async function measure(all: readonly Running[], rate: number, rounds: number, progress: Options['progress']): Promise<Series[]> {
  // The order is fixed, so that each process pauses equally long, and for less than its pool's idle timeout.
  const samples = new Map<Running, Sample[]>(all.map(running => [running, []]))
  for (let round = 1; round <= rounds; round++) {
    progress(`round ${round} of ${rounds}`)
    for (let turn = 0; turn < TURNS_PER_ROUND; turn++) {
      const seed = round * TURNS_PER_ROUND + turn
      for (const [running, own] of samples) own.push({ round, ...(await takeTurn(running, rate, seed)) })
    }
  }

  return [...samples].map(([{ mode, baseline, deployment }, own]) => ({
    mode,
    baseline,
    peakMb: peakMb(deployment.appPid),
    samples: own,
  }))
}
