/** The rules that keep an uncommitted value out of the session cache. */
import { mutantsOf, type SourceMutant } from './mutant.ts'

const SUITE = 'the session cache and degraded reads work from an ORM, on PostgreSQL Drizzle'
const rule = (name: string) => ['test/rules/session-cache.long.test.ts', `${SUITE} ${name}`] as const

export const SESSION_CACHE_MUTANTS: readonly SourceMutant[] = [
  ...mutantsOf('src/modes/caches/pending-puts.ts', [
    [
      'rolled-back-value-is-served',
      "progress === 'committed' ?",
      "progress !== 'wrote' ?",
      rule('a rolled-back value is not served'),
    ],
    ['late-put-is-served', 'if (isRolledBack) ', 'if (false) ', rule('a value that is put after its rollback is not served')],
  ]),
  ...mutantsOf('src/engines/sql/sessions/session.ts', [
    [
      'put-joins-any-transaction',
      'others.length > 0',
      'false',
      rule("a concurrent transaction's commit does not publish the value"),
    ],
  ]),
]
