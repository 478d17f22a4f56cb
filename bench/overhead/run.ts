/**
 * Measures the CPU that Tidemark takes in Node, relative to the driver's own pool. Linux only: it reads /proc.
 *
 * Each variant has its own process, so the plain pool pays for none of Tidemark's asynchronous context, garbage or code.
 * A second plain pool is the control: it shows how much two identical processes differ in this run.
 */
import type { Cluster } from 'tidemark/testing'
import { isChosen } from '../measure.mjs'
import { IN_FLIGHT } from '../operations.mjs'
import { overhead as tableOf } from '../page/blocks.mjs'
import { type Build, CHECKOUT, unpackBaseline } from './baseline.ts'
import { type Comparison, compare } from './comparison.ts'
import { ENGINES, type EngineName } from './engines.ts'
import { PLAIN } from './protocol.ts'
import { takeTurns, warmUp } from './turns.ts'
import { Variant } from './variant.ts'
import { WORKLOADS, type Workload } from './workloads.ts'

interface Options {
  readonly engine?: EngineName | undefined
  readonly quick: boolean
  readonly rounds?: number | undefined
  readonly only?: readonly string[] | undefined
  /** Tarballs of other builds. */
  readonly baselines?: readonly string[] | undefined
  readonly progress: (text: string) => void
}

type Row = readonly [name: string, comparison: Comparison]

const FULL = { rounds: 15, turnsPerRound: 10, warmUpShare: 1 }
const QUICK = { rounds: 3, turnsPerRound: 2, warmUpShare: 0.05 }

const LEFT_OUT = `CPU is the main thread's, ± one standard error. It leaves out V8's compiler and garbage collector threads, startup,
polling between turns, the database servers, and the verification of returned tokens.`

export async function run(options: Options): Promise<{ result: object; table: string }> {
  const { engine = 'postgres', only, baselines = [] } = options
  const workloads = chooseWorkloads(WORKLOADS[engine], only)
  const { start, prepare, describe } = ENGINES[engine]
  const builds = [CHECKOUT, ...baselines.map(unpackBaseline)]

  const cluster = await start()
  try {
    await prepare(cluster)
    const rows: Row[] = []
    for (const workload of workloads) rows.push(...(await measure(workload, cluster, builds, options)))

    warnOfControls(rows)
    const ratios = Object.fromEntries(rows.map(([name, comparison]) => [name, { [IN_FLIGHT]: comparison }]))
    const result = { machine: await describe(cluster), ratios }
    return { result, table: `${tableOf(result)}\n\n${LEFT_OUT}` }
  } finally {
    await cluster.close()
  }
}

function chooseWorkloads(all: readonly Workload[], only: Options['only']): Workload[] {
  const chosen = all
    .map(workload => ({ ...workload, rows: workload.rows.filter(name => isChosen(name, only)) }))
    .filter(({ rows }) => rows.length > 0)
  if (chosen.length === 0) throw new Error(`--only matches no row. The rows are ${all.flatMap(({ rows }) => rows).join(', ')}`)
  return chosen
}

async function measure(workload: Workload, cluster: Cluster, builds: readonly Build[], options: Options): Promise<Row[]> {
  const { quick, rounds, progress } = options
  const size = quick ? QUICK : FULL
  const roundCount = rounds ?? size.rounds
  const title = workload.rows.join(', ')
  await cluster.caughtUp()

  const start = (mode: string, build = CHECKOUT) => new Variant(workload, mode, cluster.urls, build)
  const plain = start(PLAIN)
  const control = start(PLAIN)
  const ours = workload.rows.flatMap(mode => builds.map(build => start(mode, build)))
  const variants = [plain, control, ...ours]
  try {
    progress(`${title}: warming up`)
    await warmUp(variants, Math.ceil(workload.warmUp * size.warmUpShare))

    for (let round = 1; round <= roundCount; round++) {
      progress(`${title}: round ${round} of ${roundCount}`)
      await takeTurns(variants, size.turnsPerRound, workload.turn)
    }

    if (workload.readsFromReplica) for (const variant of ours) await checkReplicaReads(variant)
    return ours.map(variant => [variant.name, compare(variant.rounds, plain.rounds, control.rounds)])
  } finally {
    await Promise.all(variants.map(variant => variant.stop()))
  }
}

/** Reads that all fall back to the primary would measure another path than the row names. */
async function checkReplicaReads(variant: Variant): Promise<void> {
  if ((await variant.replicaReads()) === 0) throw new Error(`${variant.name}: no replica has served a read`)
}

/** On the standard error, so that it is also seen when `--json` goes to a file. */
function warnOfControls(rows: readonly Row[]): void {
  for (const [name, { control }] of rows) {
    if (!control.isOff) continue
    console.error(`bench: the control of '${name}' is off, at ${control.ratio}. Measure again on a quiet machine`)
  }
}
