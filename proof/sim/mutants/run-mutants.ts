/** Runs seeds on each mutant until a rule catches it. */
import { runSeeds } from '../run-seeds.ts'
import type { Mutant } from './mutant.ts'
import { type PatchedSources, patchedSources } from './patch.ts'

export interface MutantReport {
  readonly name: string
  /** The rule that caught the mutant. Empty if none did. */
  readonly rule: string
  readonly caught: boolean
  /** The number of seeds that were needed. */
  readonly seeds: number
}

export interface MutantOptions {
  readonly from: number
  /** If a mutant survives this many seeds, it counts as not caught. */
  readonly maxSeeds: number
  readonly ops: number
  /**
   * The number of mutants to run at once. Each has only one thread, so the number of needed seeds is the same on every machine.
   */
  readonly jobs: number
  /** For each mutant, a seed that is likely to catch it. That seed is tried first. */
  readonly likely?: Readonly<Record<string, number>>
  readonly signal?: AbortSignal
  /** Called with each result. `seed`: the seed that caught the mutant, if any. */
  readonly onReport?: (report: MutantReport, seed: number | undefined) => void
}

/** Returns the reports in the order of `mutants`. If a change does not apply, rejects before it runs any seed. */
export async function runMutants(mutants: readonly Mutant[], options: MutantOptions): Promise<readonly MutantReport[]> {
  const patches = mutants.map(patchedSources)
  const reports: MutantReport[] = []
  let next = 0
  const take = async () => {
    for (let index = next++; index < mutants.length; index = next++) {
      options.signal?.throwIfAborted()
      reports[index] = await run(mutants[index]!, patches[index]!, options)
    }
  }
  await Promise.all(Array.from({ length: options.jobs }, take))
  return reports
}

async function run(mutant: Mutant, sources: PatchedSources, options: MutantOptions): Promise<MutantReport> {
  const { name } = mutant
  const likely = options.likely?.[name]
  let found = likely === undefined ? undefined : await search(mutant, sources, { ...options, from: likely, maxSeeds: 1 })
  if (found?.failure === undefined) found = await search(mutant, sources, options)
  const { failure, seeds } = found
  const report = { name, rule: failure?.violations[0]?.rule ?? '', caught: failure !== undefined, seeds }
  options.onReport?.(report, failure?.seed)
  return report
}

/** Finds the first seed that fails with the mutant, and not without it. */
async function search({ focus }: Mutant, sources: PatchedSources, options: MutantOptions) {
  const { maxSeeds, ops, signal } = options
  const common = { ops, jobs: 1, maxFailures: 1, ...(signal && { signal }) }
  let from = options.from
  let played = 0
  while (played < maxSeeds) {
    const { seeds, failures } = await runSeeds({ ...common, from, seeds: maxSeeds - played, focus, sources })
    played += seeds
    const [failure] = failures
    if (failure === undefined) break
    const control = await runSeeds({ ...common, from: failure.seed, seeds: 1, focus })
    if (control.failures.length === 0) return { failure, seeds: played }
    from = failure.seed + 1
  }
  return { failure: undefined, seeds: played }
}
