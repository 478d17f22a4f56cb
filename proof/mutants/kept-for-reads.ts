/** What statements keep instead of computing it again. Each mutant forgets to update one such value. */
import { mutantsOf, type SourceMutant } from './mutant.ts'

const UPDATE_ROUTING = '\n    Object.assign(this.executor.context, this.#routing)'

export const KEPT_FOR_READS_MUTANTS: readonly SourceMutant[] = [
  ...mutantsOf('src/database/database.ts', [
    [
      'switch-keeps-ladder',
      `= isOn${UPDATE_ROUTING}`,
      '= isOn',
      ['test/core/in-sync.test.ts', 'switched off running processes switch one by one, and no read misses a write'],
    ],
    [
      'reads-ignore-joined-regions',
      `})${UPDATE_ROUTING}`,
      '})',
      ['test/core/regions.test.ts', 'a user sees in one region what she has just written in another'],
    ],
  ]),
  ...mutantsOf('src/engines/postgres/statement/statement-cache.ts', [
    [
      'last-text-is-outdated',
      'this.#lastText = text',
      'this.#lastText ??= text',
      [
        'src/engines/postgres/statement/statement-cache.test.ts',
        'answers for the text that it is given, however texts alternate',
      ],
    ],
  ]),
]
