/**
 * `npm run mutants [-- NAME…]`: breaks the safety rules of the real code one at a time. A mutant is caught only if its
 * test passes without it, and fails with it: at the first try, and not by a time-out, which a busy machine causes, too.
 * Run it in the project's root.
 */
import { readFileSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { patched } from '../sim/mutants/patch.ts'
import { MUTANTS } from './index.ts'
import type { SourceMutant } from './mutant.ts'
import { MutatingVitest } from './mutating-vitest.ts'

/** Each job is a Vitest with its own test servers. */
const JOBS = Math.min(availableParallelism(), 4)
const VERDICTS = { failed: 'caught', passed: 'SURVIVED', late: 'TIME-OUT' }

/** Resolves to the number of mutants that were caught. They all have their tests in `file`. */
async function playFile(vitest: MutatingVitest, file: string, mutants: readonly SourceMutant[]): Promise<number> {
  const control = await vitest.play(
    file,
    mutants.map(({ caughtBy }) => caughtBy[1]),
  )
  let caught = 0
  for (const mutant of mutants) {
    const [, test] = mutant.caughtBy
    const say = (verdict: string, detail = '') =>
      console.log(`${verdict.padEnd(9)}${mutant.name}: ${test}\n${' '.repeat(9)}${detail}`)
    if (control.states.get(test) !== 'passed') {
      say('NO TEST', `it does not pass in ${file} without the mutant. ${control.errors.join('; ')}`)
      continue
    }
    const played = await vitest.play(file, [test], mutant)
    const state = played.states.get(test)
    if (state === 'failed') caught++
    say(state === undefined ? 'NOT RUN' : VERDICTS[state], played.errors[0]?.slice(0, 120) ?? file)
  }
  return caught
}

/** Takes files from `queue` until it is empty. Resolves to the number of mutants that were caught. */
async function playFiles(queue: string[], mutants: readonly SourceMutant[]): Promise<number> {
  const vitest = await MutatingVitest.start()
  let caught = 0
  try {
    while (queue.length > 0) {
      const file = queue.shift()!
      const own = mutants.filter(({ caughtBy }) => caughtBy[0] === file)
      caught += await playFile(vitest, file, own)
    }
  } finally {
    await vitest.close()
  }
  return caught
}

const names = process.argv.slice(2)
const unknown = names.filter(name => !MUTANTS.some(mutant => mutant.name === name))
if (unknown.length > 0) throw new Error(`there is no mutant ${unknown.join(', ')}`)
const chosen = MUTANTS.filter(({ name }) => names.length === 0 || names.includes(name))
// Throws before any server starts if a patch no longer applies.
for (const mutant of chosen) patched(readFileSync(mutant.file, 'utf8'), mutant, mutant.name)

const files = [...new Set(chosen.map(({ caughtBy }) => caughtBy[0]))]
const jobs = Array.from({ length: Math.min(JOBS, files.length) }, () => playFiles(files, chosen))
const caught = (await Promise.all(jobs)).reduce((sum, each) => sum + each, 0)
console.log(`${caught} of ${chosen.length} mutants were caught.`)
// Vitest has set it for the tests that were meant to fail.
process.exitCode = caught === chosen.length ? 0 : 1
