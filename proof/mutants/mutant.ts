import type { Edit } from '../sim/mutants/mutant.ts'

/** A version of the source in which one safety rule is deliberately broken, and the test that must fail on it. */
export interface SourceMutant extends Edit {
  /** Kebab-case, unique. */
  readonly name: string
  /** The test's file, and its name behind the names of its suites, with spaces between them. */
  readonly caughtBy: readonly [file: string, test: string]
}

/** A mutant without its file: its name, the text to replace, what replaces it, and its test. */
type Row = readonly [name: string, find: string, replace: string, caughtBy: SourceMutant['caughtBy']]

/** `file` is relative to the project. */
export function mutantsOf(file: string, rows: readonly Row[]): SourceMutant[] {
  return rows.map(([name, find, replace, caughtBy]) => ({ name, file, find, replace, caughtBy }))
}
