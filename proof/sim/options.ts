import { availableParallelism } from 'node:os'
import { parse, refusePositionals, wholeNumber } from '../../src/cli/command.ts'
import { UsageError } from '../../src/cli/errors.ts'

export const HELP = `Runs the real core on a simulated cluster in virtual time. Each seed gives one history, which a checker judges.

Usage: npm run sim -- [options]

  --seeds N     The number of seeds (default 1000)
  --from K      The first seed (default 1)
  --ops N       The number of client operations for each seed (default 500)
  --jobs N      The number of threads (default: all cores)
  --regions     Run only the worlds with several regions that take writes
  --commit-wait Run only the worlds with commit wait
  --shared-writes
                Run only the worlds with writes that are shared with other users
  --seed K      Run only this seed, and print its history
  --keep LIST   With --seed: run only these steps of its schedule. A failure prints the list
  --mutants     Run deliberately broken versions of the core. The rules must catch each of them
  --only NAMES  With --mutants: run only these, separated by commas
  --remember    With --mutants: note the seed that catches each, so that later runs try it first
  --json        Print one JSON object, and no progress

Exit codes: 0 no violations, 1 violations, 2 the command line is wrong.`

export interface RunSettings {
  readonly mode: 'run'
  readonly seeds: number
  readonly from: number
  readonly ops: number
  readonly jobs: number
  /** Only the worlds with several regions. */
  readonly regions: boolean
  /** Only the worlds with commit wait. */
  readonly commitWait: boolean
  /** Only the worlds with shared writes. */
  readonly sharedWrites: boolean
  readonly json: boolean
}

export interface ReplaySettings {
  readonly mode: 'replay'
  readonly seed: number
  readonly ops: number
  readonly keep: string | undefined
  /** Only the world with several regions. */
  readonly regions: boolean
  /** Only the world with commit wait. */
  readonly commitWait: boolean
  /** Only the world with shared writes. */
  readonly sharedWrites: boolean
  readonly json: boolean
}

export interface MutantSettings {
  readonly mode: 'mutants'
  readonly seeds: number
  readonly from: number
  readonly ops: number
  readonly jobs: number
  readonly only: string | undefined
  readonly remember: boolean
  readonly json: boolean
}

export type SimSettings = RunSettings | ReplaySettings | MutantSettings | { readonly mode: 'help' }

const MAX_SEED = 2 ** 31
const DEFAULT_SEEDS = 1_000
const DEFAULT_OPS = 500
/** If a mutant survives this many seeds, the rules have not caught it. */
const DEFAULT_MUTANT_SEEDS = 1_000

type WorldFlags = Partial<Record<'regions' | 'commit-wait' | 'shared-writes' | 'mutants', boolean | undefined>>

/** The one kind of world that the flags select, if any. */
function worldsOf({
  regions = false,
  'commit-wait': commitWait = false,
  'shared-writes': sharedWrites = false,
  mutants,
}: WorldFlags) {
  if (commitWait && (regions || mutants)) throw new UsageError('--commit-wait excludes --regions and --mutants')
  if (regions && mutants) throw new UsageError('--regions and --mutants exclude each other')
  if (sharedWrites && (regions || commitWait || mutants)) {
    throw new UsageError('--shared-writes excludes --regions, --commit-wait and --mutants')
  }
  return { regions, commitWait, sharedWrites }
}

/** Parses the arguments. Throws `UsageError` for wrong ones. */
export function parseSimOptions(args: readonly string[]): SimSettings {
  const { values, positionals } = parse(args, {
    seeds: { type: 'string' },
    from: { type: 'string' },
    ops: { type: 'string' },
    jobs: { type: 'string' },
    seed: { type: 'string' },
    keep: { type: 'string' },
    regions: { type: 'boolean' },
    'commit-wait': { type: 'boolean' },
    'shared-writes': { type: 'boolean' },
    mutants: { type: 'boolean' },
    only: { type: 'string' },
    remember: { type: 'boolean' },
    json: { type: 'boolean' },
    help: { type: 'boolean', short: 'h' },
  })
  refusePositionals(positionals)
  if (values.help) return { mode: 'help' }
  const json = values.json ?? false
  const worlds = worldsOf(values)
  const ops = wholeNumber('--ops', values.ops, DEFAULT_OPS, 1, 1_000_000)
  if (values.keep !== undefined && values.seed === undefined)
    throw new UsageError('--keep needs --seed: it selects steps of one seed')
  if (values.only !== undefined && !values.mutants) throw new UsageError('--only needs --mutants: it selects some of them')
  const remember = values.remember ?? false
  if (remember && !values.mutants) throw new UsageError('--remember needs --mutants: it notes their seeds')
  if (values.seed !== undefined) {
    if (values.mutants) throw new UsageError('--seed and --mutants exclude each other')
    return {
      mode: 'replay',
      seed: wholeNumber('--seed', values.seed, 0, 0, MAX_SEED),
      ops,
      keep: values.keep,
      ...worlds,
      json,
    }
  }
  const from = wholeNumber('--from', values.from, 1, 0, MAX_SEED)
  const jobs = wholeNumber('--jobs', values.jobs, availableParallelism(), 1, 256)
  const seeds = (fallback: number) => wholeNumber('--seeds', values.seeds, fallback, 1, MAX_SEED)
  if (values.mutants)
    return { mode: 'mutants', seeds: seeds(DEFAULT_MUTANT_SEEDS), from, ops, jobs, only: values.only, remember, json }
  return { mode: 'run', seeds: seeds(DEFAULT_SEEDS), from, ops, jobs, ...worlds, json }
}
