/**
 * Measures what each mode saves the primary under Unleash, a feature flag server that uses Express and Knex.
 * Linux only: it reads /proc. bench/README.md describes the method.
 */
import { spawnSync } from 'node:child_process'
import { isChosen } from '../measure.mjs'
import { checkDryRun, describePrediction, type Prediction } from './dry-run.ts'
import { UNLEASH_VERSION } from './install.ts'
import { type Mode, needsRedis, PLAIN, TIDEMARK_MODES, TWO_POOLS_MODES, UNCHECKED } from './modes.ts'
import { prepare } from './prepare.ts'
import { labelOf, type Result, type Sizes, type Turn } from './result.ts'
import { withServers } from './servers.ts'
import { installBuilds, machineOf, type Options, type Report, type Variant, variantsOf } from './setup.ts'
import { tables } from './tables.ts'
import { type Stage, takeTurn } from './turn.ts'

const RATE = 40
const FULL: Sizes = { warmUp: 1_200, settle: 200, minimal: 600, low: 600, spike: 400 }
const QUICK: Sizes = { warmUp: 100, settle: 0, minimal: 100, low: 100, spike: 100 }

export async function run(options: Options): Promise<Report> {
  const { quick, progress, rate = RATE } = options
  const modes = chooseModes(options)
  const { build, other } = installBuilds(options)

  progress('creating accounts and flags')
  return withServers(async servers => {
    const stage = { servers, accounts: await prepare(servers, build), sizes: quick ? QUICK : FULL, rate }
    if (options.dryRun) return checkDryRuns(stage, variantsOf(modes, build), options)
    return measure(stage, { mode: PLAIN, build }, variantsOf(modes, build, other), options)
  })
}

function chooseModes({ only, dryRun }: Options): Mode[] {
  const all: readonly Mode[] = dryRun ? TIDEMARK_MODES : [UNCHECKED, ...TWO_POOLS_MODES, ...TIDEMARK_MODES]
  const modes = all.filter(mode => isChosen(mode, only))
  if (modes.length === 0) throw new Error(`--only matches no row. The rows are: ${all.join('; ')}`)
  if (modes.some(needsRedis) && spawnSync('redis-server', ['--version']).status !== 0)
    throw new Error("the token store's rows need redis-server. Run 'npm run setup:servers', or choose other rows with --only")
  return modes
}

/** The unchanged application runs before and after each round, and every second round has the reverse order. */
async function measure(stage: Stage, plain: Variant, variants: Variant[], { rounds = 1, progress }: Options): Promise<Report> {
  const order = [plain]
  for (let round = 0; round < rounds; round++) order.push(...(round % 2 === 0 ? variants : variants.toReversed()), plain)

  const turns: Turn[] = []
  for (const variant of order) {
    progress(`turn ${turns.length + 1} of ${order.length}: ${labelOf(variant)}`)
    turns.push({ mode: variant.mode, baseline: variant.baseline, ...(await takeTurn(stage, variant)) })
  }

  const machine = await machineOf(stage.servers)
  const result: Result = { machine, unleash: UNLEASH_VERSION, rate: stage.rate, rounds, sizes: stage.sizes, turns }
  return { result, table: tables(result) }
}

async function checkDryRuns(stage: Stage, variants: readonly Variant[], { progress }: Options): Promise<Report> {
  const predictions: Prediction[] = []
  for (const variant of variants) {
    progress(`dry run: ${variant.mode}`)
    predictions.push(await checkDryRun(stage, variant))
  }
  return { result: { predictions }, table: predictions.map(describePrediction).join('\n\n') }
}
