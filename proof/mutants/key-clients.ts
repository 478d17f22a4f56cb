/** The rules for the lookup of an API key through `db.primary.pool`. */
import { mutantsOf, type SourceMutant } from './mutant.ts'

const rule = (name: string) => ['test/rules/key-clients.long.test.ts', `clients with a key, on PostgreSQL ${name}`] as const

export const KEY_CLIENT_MUTANTS: readonly SourceMutant[] = [
  ...mutantsOf('src/modes/sessions/session-read-on-primary.ts', [
    [
      'key-lookup-takes-position',
      "if (reason === 'primary-pool' && !causal.isInDoubt) return false",
      '',
      rule('the lookup moves no read, in this request or the next'),
    ],
    [
      'key-lookup-ignores-monotonic-reads',
      "|| guarantee === 'monotonic-reads') return true",
      ') return true',
      rule('with monotonic reads, no later read is older than the lookup'),
    ],
  ]),
  ...mutantsOf('src/modes/sessions/session/session-store.ts', [
    [
      'late-lookup-raises-entry',
      'ToStore = position === undefined',
      'ToStore = true',
      [
        'src/modes/sessions/session/session.test.ts',
        'with a token store a lookup that is late leaves the stored position as it is, and so does the next one, which is skipped',
      ],
    ],
    [
      'key-client-trusts-failed-store',
      'else this.#causal.doubt()\n  }\n\n  /** Stores the position',
      '}\n\n  /** Stores the position',
      rule('a client whose writes are unknown misses none with the store down'),
    ],
  ]),
]
