/** The rules for a cancelled statement, and for a primary whose polls are late. */
import { mutantsOf, type SourceMutant } from './mutant.ts'

const cancelled = (name: string) =>
  ['test/pool/plain-transactions.long.test.ts', `a statement that is cancelled before it is sent ${name}`] as const
const address = (name: string) => ['test/core/slow-address.test.ts', name] as const
const floor = (name: string) => ['test/core/dropped-floor.test.ts', name] as const
const SLOW = address('a slow address stays in use, although the application sends nothing')

export const INTERRUPTION_MUTANTS: readonly SourceMutant[] = [
  ...mutantsOf('src/engines/sql/pool/transactions/movable-transaction.ts', [
    ['move-forgets-failure', 'hadFailed && !isEnd', 'false', cancelled('aborts a deferred transaction, also after its move')],
  ]),
  ...mutantsOf('src/engines/sql/pool/checkout.ts', [
    [
      'signal-aborts-nothing',
      ' || signal?.aborted',
      '',
      cancelled('by a signal during the wait for the catalog lets nothing commit'),
    ],
    [
      'cursor-aborts-nothing',
      "this.#fail(text ?? '', NO_OPTIONS, error)",
      'Promise.reject(error)',
      cancelled('aborts it if it is a cursor'),
    ],
  ]),
  ...mutantsOf('src/engines/postgres/pool/held-connection.ts', [
    ['lost-abort-forgotten', ' || this.#isAbortLost', '', cancelled("aborts it although the replica's connection is gone")],
  ]),
  ...mutantsOf('src/core/failover/duplicate-nodes.ts', [['slow-address-left', ' || declared.health.isOnlySlow', '', SLOW]]),
  ...mutantsOf('src/core/execution/slow-address.ts', [
    ['slow-address-not-checked', '!this.#isChecking', 'false', SLOW],
    ['dead-address-kept', ': DEAD_AFTER_POLLS)', ': Infinity)', address('an address that answers nothing is left')],
    [
      'refusing-address-kept',
      'this.#failover.isPollLate',
      'true',
      address('an address that breaks its connections is left after three polls'),
    ],
  ]),
  ...mutantsOf('src/modes/order/tracked-read.ts', [
    [
      'primary-claims-less',
      'if (isFromPrimary)',
      'if (false)',
      floor('a primary whose polls are only late serves it with its guarantee'),
    ],
    ['replica-claims-floor', 'if (isFromPrimary)', 'if (true)', floor('a replica serves it with the outcome eventual')],
  ]),
]
