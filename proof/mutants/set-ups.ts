/** When a listener's statements may be replayed after a reset. */
import { mutantsOf, type SourceMutant } from './mutant.js'

const unit = (name: string) => ['src/engines/sql/connections/repeated-set-up.test.ts', name] as const

export const SET_UP_MUTANTS: readonly SourceMutant[] = [
  ...mutantsOf('src/engines/sql/connections/repeated-set-up.ts', [
    [
      'replay-repeats-write',
      'writesNothing(statements, text)))',
      'true))',
      unit('a write is not replayed, and the loop is logged'),
    ],
    [
      'replay-never-expires',
      'systemClock.now() - last.at < MAX_RECORDING_AGE_MS',
      'true',
      unit("a later job of the listener does not restore an earlier user's value"),
    ],
  ]),
  ...mutantsOf('src/engines/sql/connections/set-up-recorder.ts', [
    [
      'replay-loses-late-statement',
      'if (isListener()) this.#sent = undefined',
      '',
      unit('a listener that has sent a statement late is called again'),
    ],
    [
      'replay-ignores-new-error',
      'isSqlError(error) : !error',
      'isSqlError(error) : true',
      unit('a replay fails if the server now refuses a statement'),
    ],
  ]),
  ...mutantsOf('src/engines/mysql/driver/serialize-values.ts', [
    [
      'text-for-another-sql-mode',
      "connection.escape('\\\\'), ",
      '',
      [
        'test/rules/checked-out-clients.long.test.ts',
        'a checked-out client, on MySQL escapes a waiting instance for the SQL mode in which it is sent',
      ],
    ],
  ]),
]
