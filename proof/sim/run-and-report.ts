import { EXIT } from '../../src/cli/command.ts'
import type { Terminal } from '../../src/cli/terminal.ts'
import { EXCUSES } from './excuses.ts'
import { neverHappened } from './expected-coverage.ts'
import { placeOf } from './fault-model.ts'
import type { RunSettings } from './options.ts'
import { historyLines, printViolations } from './print-history.ts'
import { type RunReport, runSeeds } from './run-seeds.ts'
import type { Coverage, SeedReport } from './seed-report.ts'
import { oneCluster, severalRegions, withCommitWait, withSharedWrites } from './seed-worlds.ts'
import { shrinkSeed } from './shrink-seed.ts'

/** After this many failed seeds, the run ends. More failures would tell nothing new. */
const MAX_FAILURES = 100
/** The number of failures to shrink and print, and the time limit for each. */
const EXPLAINED = 3
const SHRINK_MS = 20_000
/** Only a run with at least this many seeds must cover all expected events. */
const COVERAGE_SEEDS = 1_000

/** Runs the seeds and prints the results. Fails if a rule was broken, or if an expected event never happened. */
export async function runAndReport(settings: RunSettings, terminal: Terminal): Promise<number> {
  const { seeds, from, ops, jobs, regions, commitWait, sharedWrites, json } = settings
  const focus = regions || commitWait || sharedWrites ? { regions, commitWait, sharedWrites } : undefined
  const startedAt = performance.now()
  const report = await runSeeds({
    seeds,
    from,
    ops,
    jobs,
    focus,
    maxFailures: MAX_FAILURES,
    signal: terminal.signal,
    onProgress: (played, failed) => {
      if (!json) terminal.progress(`${bar(played / seeds)} ${played} of ${seeds} seeds${failed > 0 ? `, ${failed} failed` : ''}`)
    },
  })
  const seconds = Math.round((performance.now() - startedAt) / 100) / 10
  const never = seeds >= COVERAGE_SEEDS && report.failures.length === 0 ? neverHappened(report.coverage, focus) : []
  if (json) printJson(report, seconds, never, terminal)
  else {
    printCounts(report, terminal)
    const latest = report.coverage['latest: reads'] ?? 0
    const waited = report.coverage['commit wait: reads'] ?? 0
    terminal.print(
      `${report.seeds} seeds, ${report.ops} operations (${latest} reads with latest, ${waited} with commit wait), ${countOf(report)} violations, ${seconds} s`,
    )
  }
  for (const what of never) terminal.fail(`never happened, so the run proves nothing about it: ${what}`)
  for (const failure of report.failures.slice(0, EXPLAINED)) await explain(failure, ops, json, terminal)
  return report.failures.length === 0 && never.length === 0 ? EXIT.OK : EXIT.FAILED
}

/** Prints the events, the uses of each excuse, and the failures inside and outside the fault model. */
function printCounts({ coverage, failures }: RunReport, terminal: Terminal): void {
  const print = (times: number, what: string) => terminal.print(`${String(times).padStart(12)}  ${what}`)
  for (const [what, times] of Object.entries(coverage)) if (!/^(excuse|worlds) /.test(what)) print(times, what)
  for (const [name, needs] of Object.entries(EXCUSES))
    print(coverage[`excuse ${name}`] ?? 0, `excuse ${name} (${needs === 'limit' ? 'in any world' : `without ${needs}`})`)
  for (const failure of failures) {
    const { seed, broken, violations } = failure
    terminal.print(`--seed ${seed}${flagOf(failure)} broke ${violations[0]!.rule}, ${placeOf(broken)}`)
  }
  for (const [place, { worlds, failed }] of Object.entries(countPlaces(coverage, failures)))
    terminal.print(`${place} the model: ${failed} of ${worlds} worlds failed`)
}

/** The option that selects the world of this report. */
function flagOf({ hasRegions, hasCommitWait, hasSharedWrites }: SeedReport): string {
  if (hasRegions) return ' --regions'
  return hasCommitWait ? ' --commit-wait' : hasSharedWrites ? ' --shared-writes' : ''
}

function countPlaces(coverage: Coverage, failures: readonly SeedReport[]) {
  const inside = failures.filter(({ broken }) => broken.length === 0).length
  return {
    inside: { worlds: coverage['worlds inside the model'] ?? 0, failed: inside },
    outside: { worlds: coverage['worlds outside the model'] ?? 0, failed: failures.length - inside },
  }
}

function printJson(
  { seeds, ops, failures, coverage }: RunReport,
  seconds: number,
  never: readonly string[],
  terminal: Terminal,
): void {
  const failed = failures.map(({ seed, hasRegions, hasCommitWait, hasSharedWrites, broken, violations }) => ({
    seed,
    hasRegions,
    hasCommitWait,
    hasSharedWrites,
    broken,
    rules: [...new Set(violations.map(({ rule }) => rule))],
  }))
  const violations = failures.reduce((sum, failure) => sum + failure.violations.length, 0)
  const excuses = Object.fromEntries(Object.keys(EXCUSES).map(name => [name, coverage[`excuse ${name}`] ?? 0]))
  const counts = { model: countPlaces(coverage, failures), excuses, regions: countRegions(coverage), coverage }
  terminal.print(JSON.stringify({ seeds, ops, violations, seconds, failed, never, ...counts }))
}

/** The share of the worlds with several regions in the run. `told`: how many answers told of a possible loss. */
function countRegions(coverage: Coverage): { readonly worlds: number; readonly ops: number; readonly told: number } {
  const count = (what: string) => coverage[`regions: ${what}`] ?? 0
  return { worlds: count('worlds'), ops: count('operations'), told: count('loss told') }
}

function countOf({ failures }: RunReport): number {
  return failures.reduce((sum, { violations }) => sum + violations.length, 0)
}

/** Prints the shrunk history, the violated rule, and the command that repeats it. With --json, prints to stderr. */
async function explain(report: SeedReport, ops: number, json: boolean, terminal: Terminal): Promise<void> {
  const { seed, hasRegions, hasCommitWait, hasSharedWrites, violations } = report
  const [first] = violations
  if (first === undefined) return
  const until = performance.now() + SHRINK_MS
  if (!json) terminal.progress(`shrinking seed ${seed}`)
  const draw = hasCommitWait ? withCommitWait : hasSharedWrites ? withSharedWrites : oneCluster
  const world = hasRegions ? severalRegions(seed) : draw(seed, ops)
  const { played, keep } = await shrinkSeed(world, first.rule, () => performance.now() > until || terminal.signal.aborted)
  const command = `npm run sim -- --seed ${seed}${hasRegions ? '' : ` --ops ${ops}`}${flagOf(report)} --keep ${keep}`
  if (json) {
    terminal.warn(`seed ${seed} broke ${first.rule}: ${first.words}\nto replay: ${command}`)
    return
  }
  terminal.print('', terminal.paint('bold', `seed ${seed}, shrunk:`), ...historyLines(played))
  printViolations(played.violations, terminal)
  terminal.print(`to replay: ${command}`)
}

const BAR_WIDTH = 30

function bar(share: number): string {
  const full = Math.round(share * BAR_WIDTH)
  return `[${'='.repeat(full)}${' '.repeat(BAR_WIDTH - full)}]`
}
