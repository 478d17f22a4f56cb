import { readFileSync, writeFileSync } from 'node:fs'
import { EXIT } from '../../src/cli/command.ts'
import { UsageError } from '../../src/cli/errors.ts'
import { table } from '../../src/cli/table.ts'
import type { Terminal } from '../../src/cli/terminal.ts'
import { MUTANTS } from './mutants/index.ts'
import { runMutants } from './mutants/run-mutants.ts'
import type { MutantSettings } from './options.ts'

/** The seed that has caught each mutant. Some take hundreds of seeds to find. An outdated seed only costs that search. */
const LIKELY_SEEDS = 'proof/sim/mutants/likely-seeds.json'

/** Runs the mutants, and prints the rule that caught each. Fails if a mutant was not caught. */
export async function runMutantsAndReport(settings: MutantSettings, terminal: Terminal): Promise<number> {
  const { seeds, from, ops, jobs, only, remember, json } = settings
  const chosen = only === undefined ? MUTANTS : MUTANTS.filter(({ name }) => only.split(',').includes(name))
  if (chosen.length === 0) {
    throw new UsageError(`there is no mutant '${only}'; there are ${MUTANTS.map(({ name }) => name).join(', ')}`)
  }
  const likely: Record<string, number> = JSON.parse(readFileSync(LIKELY_SEEDS, 'utf8'))
  let done = 0
  const reports = await runMutants(chosen, {
    from,
    maxSeeds: seeds,
    ops,
    jobs,
    likely,
    signal: terminal.signal,
    onReport: (report, seed) => {
      done++
      if (seed !== undefined) likely[report.name] = seed
      // At once, so that an interrupted run keeps its finds.
      if (remember)
        writeFileSync(
          LIKELY_SEEDS,
          `${JSON.stringify(
            likely,
            MUTANTS.map(({ name }) => name),
            2,
          )}\n`,
        )
      if (!json)
        terminal.progress(
          `${done} of ${chosen.length} mutants; ${report.name}: ${report.rule || 'not caught'}${seed === undefined ? '' : ` (seed ${seed})`}`,
        )
    },
  })
  const uncaught = reports.filter(({ caught }) => !caught)
  if (json) terminal.print(JSON.stringify({ mutants: reports }))
  else {
    const columns = [{ title: 'mutant' }, { title: 'caught by' }, { title: 'seeds', align: 'right' }] as const
    const rows = reports.map(({ name, rule, seeds: took }) => [name, rule || NOT_CAUGHT, String(took)])
    terminal.print(...table(columns, rows, terminal.paint))
    terminal.print(`${reports.length - uncaught.length} of ${reports.length} mutants caught`)
  }
  return uncaught.length === 0 ? EXIT.OK : EXIT.FAILED
}

const NOT_CAUGHT = { text: 'NOT CAUGHT', style: 'red' } as const
