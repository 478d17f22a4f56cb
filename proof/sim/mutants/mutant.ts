import type { Focus } from '../focus.ts'

/** A version of the code in which one rule is deliberately broken. */
export interface Mutant {
  /** Kebab-case, unique. */
  readonly name: string
  /** What the mutant breaks. */
  readonly breaks: string
  /** The changes: one line, or two related lines. */
  readonly edits: readonly Edit[]
  /** The seeds in which the rule matters. Default: any seed. */
  readonly focus?: Focus
}

export interface Edit {
  /** The source file, relative to the project's root. */
  readonly file: string
  /** The text to replace. It must occur exactly once. */
  readonly find: string
  readonly replace: string
}
