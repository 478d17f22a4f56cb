/** Mutants of following an authority. */
import type { Mutant } from './mutant.ts'

const FILE = 'src/core/cluster/authority.ts'

export const AUTHORITY_MUTANTS: readonly Mutant[] = [
  {
    name: 'authority-ignored',
    breaks: 'a process takes a promoted server before the authority has named it',
    edits: [{ file: FILE, find: 'this.#context.cluster.appoint(this.#operators ?? this.#named)', replace: '' }],
    focus: { world: { model: 'with an authority' }, faults: ['failover', 'authority-fails'] },
  },
  {
    name: 'silent-authority-given-up',
    breaks: 'an authority that has failed once is never asked again',
    edits: [{ file: FILE, find: 'this.#miss(answer.cause)', replace: 'return' }],
    focus: { world: { model: 'with an authority' }, faults: ['failover', 'authority-fails'] },
  },
]
