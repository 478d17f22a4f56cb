/**
 * Measures what Tidemark costs Unleash's own process. Linux only: it reads /proc.
 *
 * There are two sources of noise. The machine's speed drifts, so the processes of all rows stay alive together and take short
 * turns. And two processes with the same code differ for as long as they live, so each round starts new ones.
 */
import { peakMb } from '../../proxy/processes.mjs'
import { withDeployment } from '../deployment.js'
import { UNLEASH_VERSION } from '../install.js'
import { Load } from '../load.js'
import { type Mode, PLAIN, UNCHECKED } from '../modes.js'
import { type Accounts, prepare } from '../prepare.js'
import { LAGS_MS } from '../result.js'
import { PATIENTLY, REPLICA, type Servers, withCopyOfDatabase, withServers } from '../servers.js'
import { installBuilds, machineOf, type Options, type Report, type Variant, variantsOf } from '../setup.js'
import { mixFor } from '../turn.js'
import { MIN_PROCESSES, type Result, type RowName, type Sample, type Series } from './result.js'
import { tables } from './tables.js'
import { type Application, takeTurn } from './turn.js'

const MODES: readonly Mode[] = [UNCHECKED, 'two pools', 'sessions', 'commit wait']
/** Leaves at least half of two cores idle. */
const RATE = 20
const FULL: Sizes = { warmUp: 4_000, turns: 6 }
const QUICK: Sizes = { warmUp: 200, turns: 1 }
const WARM_UP_STEP = 200
/** Longer than a process waits for its next turn, so that no turn pays for new connections. */
const IDLE_TIMEOUT_MS = 600_000

/** Per process: the requests of its warmup, and its measured turns. */
type Sizes = Readonly<Record<'warmUp' | 'turns', number>>
type Entrant = Variant & RowName
type Running = Application & Entrant

interface Stage {
  readonly servers: Servers
  readonly accounts: Accounts
  readonly sizes: Sizes
  readonly rate: number
}

export async function run(options: Options): Promise<Report> {
  const { quick, progress, rate = RATE, rounds = quick ? 1 : MIN_PROCESSES } = options
  const sizes = quick ? QUICK : FULL
  const { build, other } = installBuilds(options)
  const plain = { mode: PLAIN, build } as const
  const entrants: Entrant[] = [plain, { ...plain, isControl: true }, ...variantsOf(MODES, build, other)]

  progress('creating accounts and flags')
  return withServers(async servers => {
    const stage = { servers, accounts: await prepare(servers, build), sizes, rate }
    await servers.cluster.lag(REPLICA, LAGS_MS.low)

    const series: Series[] = []
    for (let round = 1; round <= rounds; round++) {
      series.push(...(await runRound(stage, entrants, round, step => progress(`round ${round} of ${rounds}: ${step}`))))
    }

    const machine = await machineOf(servers, build)
    const result: Result = { machine, unleash: UNLEASH_VERSION, rate, processes: rounds, warmUp: sizes.warmUp, series }
    return { result, table: tables(result) }
  })
}

/** Every second round has the reverse order, so that no row always starts first or follows the same row. */
async function runRound(stage: Stage, entrants: Entrant[], round: number, progress: Options['progress']): Promise<Series[]> {
  const inOrder = <T>(list: T[]) => (round % 2 === 1 ? list : list.toReversed())

  progress('starting')
  return withAll(stage, inOrder(entrants), async all => {
    progress('warming up')
    await warmUpAll(stage, all)

    progress('measuring')
    return inOrder(await measure(stage, all, round))
  })
}

/** Each process gets a database of its own, because it would reload its flags after the others' writes. */
async function withAll<T>(stage: Stage, [entrant, ...remaining]: Entrant[], work: (all: Running[]) => Promise<T>): Promise<T> {
  if (entrant === undefined) return work([])

  return withCopyOfDatabase(stage.servers, `unleash_${remaining.length}`, async servers => {
    await servers.cluster.caughtUp(undefined, PATIENTLY)
    return withDeployment(servers, { ...entrant, idleTimeoutMs: IDLE_TIMEOUT_MS }, async deployment => {
      const running = { ...entrant, servers, deployment, mix: await mixFor(servers, stage.accounts, deployment) }
      return withAll(stage, remaining, others => work([running, ...others]))
    })
  })
}

async function warmUpAll({ servers, sizes, rate }: Stage, all: readonly Running[]): Promise<void> {
  for (let sent = WARM_UP_STEP; sent <= sizes.warmUp; sent += WARM_UP_STEP) {
    await Promise.all(all.map(({ mix }) => new Load(mix, WARM_UP_STEP, sent).flatOut()))
  }
  await Promise.all(all.map(({ deployment }) => deployment.flush()))
  await servers.cluster.caughtUp(undefined, PATIENTLY)

  // The replica has been overloaded, and routing needs a moment to return to normal.
  for (const running of all) await takeTurn(running, rate, sizes.warmUp)
}

async function measure({ sizes, rate }: Stage, all: readonly Running[], round: number): Promise<Series[]> {
  // The order is fixed, so that each process pauses equally long. All rounds get the same requests.
  const samples = new Map<Running, Sample[]>(all.map(running => [running, []]))
  for (let turn = 1; turn <= sizes.turns; turn++) {
    for (const [running, own] of samples) own.push(await takeTurn(running, rate, turn))
  }

  return [...samples].map(([{ mode, baseline, isControl, deployment }, own]) => ({
    mode,
    baseline,
    isControl,
    round,
    peakMb: peakMb(deployment.appPid),
    samples: own,
  }))
}
