/** A replica that has every commit, but another clock than the primary, or commits that the primary still holds. */
import { mutantsOf, type SourceMutant } from './mutant.js'

const clockCheck = (name: string) => ['src/core/read/clock-check.test.ts', name] as const
const AHEAD = ['test/engines/replica-ahead.long.test.ts', 'behind a balanced address shows no held commit'] as const

export const SAME_ANSWER_MUTANTS: readonly SourceMutant[] = [
  ...mutantsOf('src/core/read/clock-check.ts', [
    ['fast-clock-serves', 'if (isTooSkewed(skewMs)) {', 'if (false) {', clockCheck('a clock that is 101 ms ahead')],
    [
      'slow-clock-is-not-awaited',
      'if (waitMs <= 0) return true',
      'return true',
      clockCheck('a read waits until a slightly slow'),
    ],
    ['latest-trusts-slow-answers', 'this.#isLatest && !replica.balanced', 'false', clockCheck('with latest, a poll settles')],
  ]),
  ...mutantsOf('src/core/read/same-answer.ts', [['unconfirmed-answer-counts', '= !isConfirmed', '= false', AHEAD]]),
  ...mutantsOf('src/engines/postgres/connections/internal/shown-commits.ts', [
    ['running-commit-counts-as-shown', 'if (ids.length === 0) return true', 'return true', AHEAD],
  ]),
]
