import { existsSync, readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { patched } from '../sim/mutants/patch.ts'
import { MUTANTS } from './index.ts'

test('each mutant has a name of its own, still applies to the source, and names a file of tests', () => {
  expect(new Set(MUTANTS.map(({ name }) => name)).size).toBe(MUTANTS.length)
  for (const mutant of MUTANTS) {
    const source = readFileSync(mutant.file, 'utf8')
    expect(patched(source, mutant, mutant.name), mutant.name).not.toBe(source)
    expect(existsSync(mutant.caughtBy[0]), mutant.name).toBe(true)
  }
})
