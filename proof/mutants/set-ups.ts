/** What a reset keeps of a connection's setup, and when a listener's statements may be replayed. */
import { mutantsOf, type SourceMutant } from './mutant.ts'

const unit = (name: string) => ['src/engines/sql/connections/repeated-set-up.test.ts', name] as const
const lasting = (name: string) => ['test/rules/lasting-set-up.long.test.ts', name] as const
const noGap = (name: string) => lasting(`other sessions notice no gap in a setup's channels and locks, on PostgreSQL ${name}`)
const NOTIFIED = noGap('a notification during the reset arrives, but none of a channel of the last user')
const LOCKED = noGap('a migration waits for pg_advisory_lock_shared(9) until it is unlocked, but not for the locks of a user')
const ONCE = lasting(
  'a listener that runs once keeps its effects, on PostgreSQL its settings and listeners are restored, but it is not called again and writes no second row',
)

export const SET_UP_MUTANTS: readonly SourceMutant[] = [
  ...mutantsOf('src/engines/postgres/server/reset-statements.ts', [['reset-drops-channels', '...listen,', '', NOTIFIED]]),
  ...mutantsOf('src/engines/postgres/connections/application/lasting-state.ts', [
    ['repeated-set-up-misses-notification', 'if (!STATES.get(connection)?.listen.length)', 'if (true)', NOTIFIED],
    ['reset-lets-lock-go', "[takeAll(locks, 'xact_lock'), UNLOCK,", '[UNLOCK,', LOCKED],
  ]),
  ...mutantsOf('src/engines/sql/connections/one-time-listeners.ts', [
    ['one-time-listener-writes-again', 'hasTemporary || MAY_LEAVE_STATE.test(text)', 'true', ONCE],
    ['one-time-listener-is-forgotten', 'pool.rawListeners(event).includes(listener)', 'true', ONCE],
  ]),
  ...mutantsOf('src/engines/sql/connections/repeated-set-up.ts', [
    ['replay-repeats-write', 'isHarmless(statements, text)))', 'true))', unit('a write is not replayed, and the loop is logged')],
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
