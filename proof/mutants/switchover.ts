/** The rules for waiting out a switchover, and for waking. */
import { mutantsOf, type SourceMutant } from './mutant.ts'

const simulated = (name: string) => ['test/core/failover-wait.test.ts', name] as const
const real = (name: string) => ['test/engines/switchover.long.test.ts', name] as const
const OUTAGE = simulated('an outage of 30 s leaves no waiter behind, and fails fast after the budget')
const FULL_POOL = simulated('the connection timeout holds if the primary has no free connection')
const afterLatePoll = (name: string) => simulated(`after a late poll ${name}`)
const retriedBeside = (work: string) => afterLatePoll(`a replica's error is retried for as long as the primary answers ${work}`)
const CRASHES = simulated('a read that crashes its server runs twice on the primary, and once on each replica')

export const SWITCHOVER_MUTANTS: readonly SourceMutant[] = [
  ...mutantsOf('src/core/write/writes.ts', [
    [
      'sent-write-repeated',
      'consequences.mayRetry && retry.mayResendAfter',
      'retry.mayResendAfter',
      simulated('a write whose answer is lost is not sent again'),
    ],
  ]),
  ...mutantsOf('src/engines/mysql/send/statements.ts', [
    [
      'refused-list-repeated',
      '!isMulti && ',
      '',
      real('switchover, on MariaDB a list of statements that was refused halfway is not sent again'),
    ],
  ]),
  ...mutantsOf('src/core/execution/failover-wait.ts', [
    ['budget-never-spent', 'this.#budgetMs - passedMs', 'this.#budgetMs', OUTAGE],
    ['waiter-left-behind', 'this.#waiters.delete(waiter)', '', OUTAGE],
    ['waiters-unlimited', 'this.size < MAX_FAILOVER_WAITERS', 'true', simulated('the number of waiters is limited')],
    ['close-leaves-waiters', "waiter.end('cancelled')", 'void waiter', simulated('close() ends the wait')],
    ['slow-primary-holds-writes', 'if (hasAnswered)', 'if (false)', afterLatePoll('a healthy primary takes writes')],
    [
      'frozen-primary-trusted',
      'TRUSTED_POLLS = 2',
      'TRUSTED_POLLS = 200',
      afterLatePoll('a write is not sent to a frozen primary, and runs on its successor'),
    ],
    ['outage-unnoticed', 'return isDown &&', 'return false &&', retriedBeside('writes')],
    ['transactions-prove-no-life', 'this.context.cluster.primary && this.isPollLate', 'undefined', retriedBeside('transactions')],
  ]),
  ...mutantsOf('src/core/execution/lost-executions.ts', [
    ['read-crashes-primary-again', 'this.#onPrimary < MAX_ON_PRIMARY', 'true', CRASHES],
    ['read-crashes-replica-again', 'this.#replicas?.has(node) !== true', 'true', CRASHES],
  ]),
  ...mutantsOf('src/core/execution/failover-retry.ts', [
    [
      'ended-read-repeated',
      "return !this.#hasSamePrimary('read') &&",
      'return',
      real('PostgreSQL reads that an operator has ended do not run again'),
    ],
    ['refused-login-waits', 'engine.isLoginRefused?.(cause)', 'false', real('PostgreSQL a refused login does not wait')],
    [
      'wait-ignores-connect-timeout',
      'this.#startedAt + connectLimitMs',
      'Infinity',
      simulated('the connection timeout holds if the primary stays away'),
    ],
  ]),
  ...mutantsOf('src/core/execution/primary-access.ts', [
    ['write-gets-timeout-twice', 'wait.retry?.spentMs ?? 0', '0', FULL_POOL],
  ]),
  ...mutantsOf('src/core/read/read-failures.ts', [['read-gets-timeout-twice', 'this.#read.retry?.spentMs ?? 0', '0', FULL_POOL]]),
  ...mutantsOf('src/engines/postgres/connections/application/connection-check.ts', [
    [
      'early-check-counts-first',
      'await hold',
      '',
      [
        'test/engines/waking.long.test.ts',
        'waking, on PostgreSQL the pool connects during the polls, and its check counts only after them',
      ],
    ],
  ]),
  ...mutantsOf('src/engines/postgres/server/remembered-check.ts', [
    [
      'remembered-function-trusted',
      'IS TRUE',
      'OR true',
      ['test/postgres/privileges/grants.long.test.ts', 'a later check takes one query, and still calls only the right function'],
    ],
  ]),
  ...mutantsOf('src/core/cluster/authority.ts', [
    [
      'authority-older-than-polls',
      '&& this.#isOutdated &&',
      '&& false &&',
      ['test/core/idle.test.ts', 'a waking process queries its authority during the polls, and again if they show a change'],
    ],
  ]),
]
