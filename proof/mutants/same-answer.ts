/** A replica that has every commit, but another clock than the primary, or commits that the primary still holds. */
import { mutantsOf, type SourceMutant } from './mutant.ts'

const clockCheck = (name: string) => ['src/core/read/clock-check.test.ts', name] as const
const AHEAD = [
  'test/engines/replica-ahead.long.test.ts',
  'a replica that is ahead of the primary behind a balanced address shows no held commit, and an open transaction costs no offload',
] as const

export const SAME_ANSWER_MUTANTS: readonly SourceMutant[] = [
  ...mutantsOf('src/core/read/clock-check.ts', [
    [
      'fast-clock-serves',
      'if (isTooSkewed(skewMs)) {',
      'if (false) {',
      clockCheck('a clock that is 101 ms ahead serves at once: false'),
    ],
    [
      'slow-clock-is-not-awaited',
      'if (waitMs <= 0) return true',
      'return true',
      clockCheck('a read waits until a slightly slow clock has passed its arrival (latest: true)'),
    ],
    [
      'latest-trusts-slow-answers',
      'this.#isLatest && !replica.balanced',
      'false',
      clockCheck('with latest, a poll settles what slow answers leave open (skew: 0 ms)'),
    ],
  ]),
  ...mutantsOf('src/core/read/same-answer.ts', [['unconfirmed-answer-counts', '= !isConfirmed', '= false', AHEAD]]),
  ...mutantsOf('src/engines/postgres/connections/internal/shown-commits.ts', [
    ['running-commit-counts-as-shown', 'if (ids.length === 0) return true', 'return true', AHEAD],
  ]),
]
