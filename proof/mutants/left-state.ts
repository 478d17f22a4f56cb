/** The safety rules for state that stays with its caller. */
import { mutantsOf, type SourceMutant } from './mutant.ts'

const testIn = (suite: string) => (name: string) =>
  ['test/orm/left-state.long.test.ts', `unused state, on PostgreSQL ${suite} ${name}`] as const
const ofOtherWork = testIn('outside requests and sessions')
const ofCallers = testIn('of several callers')
const LOCK_APART = ofOtherWork("a lock outlasts a job's tenant, which the next job does not get")
const ofHidden = (name: string) => ofOtherWork(`a tenant that its statement does not show ${name}`)
const ROLE_REFUSED = ofOtherWork('the statement after SET ROLE ann is refused')

export const LEFT_STATE_MUTANTS: readonly SourceMutant[] = [
  ...mutantsOf('src/engines/sql/state/checkout-state.ts', [
    ['tenant-continues-among-jobs', 'return isAbandoned || hasNewTenant', 'return isAbandoned', ROLE_REFUSED],
    ['lost-state-is-not-refused', '(lacks && !isExpected)', 'false', ROLE_REFUSED],
    ['lock-passes-tenant-on', "isFor: 'unlocks' }", "isFor: 'all' }", LOCK_APART],
    [
      'computed-tenant-reaches-next-job',
      "this.#hidden === 'known' || !onPrimary.inTransaction",
      "this.#hidden === 'known'",
      ofHidden('of computed SQL does not reach the next job, while a setting and a lock continue'),
    ],
    [
      'tenant-stays-beside-lock',
      'needsReset: true',
      'needsReset: false',
      ofHidden('in a pool of one ends, while a lock and a setting outlast a DO block'),
    ],
    [
      'hidden-tenant-outlasts-transaction',
      'if (this.#earlier?.mayHideTenant)',
      'if (false)',
      ofHidden('ends with its transaction, although a setting continues'),
    ],
    [
      'ended-setting-is-made-again',
      'this.#hasEndedSetting ? undefined : earlier.settings',
      'earlier.settings',
      ofOtherWork("a setting that a job's transaction has ended is not made again"),
    ],
    [
      'used-state-reaches-next-job',
      'if (isSpent && this.#isAmongJobs',
      'if (false && this.#isAmongJobs',
      ofOtherWork('a temporary table that a job has made and used does not reach the next job, while a lock continues'),
    ],
    [
      'abandoned-transaction-continues',
      'const isAbandoned = this.#isUsed &&',
      'const isAbandoned = false &&',
      ofOtherWork('a transaction that a checkout has begun and used is rolled back'),
    ],
  ]),
  ...mutantsOf('src/engines/sql/state/left-states.ts', [
    [
      'taken-connection-is-no-loss',
      'this.#drop(wanted, true)',
      'this.#drop(wanted, false)',
      ofCallers('if another caller needs the connection, only the owner is refused, with {}'),
    ],
    [
      'tenant-passes-between-sessions',
      ' && !isOfOtherSession(entry)',
      '',
      ofCallers('a session keeps its tenant to itself, also within a request'),
    ],
    [
      'aborted-request-loses-state-silently',
      "caller.request?.end !== 'answered' || ",
      '',
      ofCallers('a handler is refused if its state has ended with the connection of its client'),
    ],
    [
      'answered-request-loses-tenant-silently',
      'if (!isFinal) this.lose(',
      'if (false) this.lose(',
      ofCallers('work after the response is refused if it lacks the tenant or the lock of its request, but may still unlock'),
    ],
  ]),
  ...mutantsOf('src/engines/postgres/connections/postgres-node.ts', [
    [
      'own-probe-ends-lock',
      'this.waitingCount > this.#connections.probeCount',
      'this.waitingCount > 0',
      ofOtherWork("a lock in a pool of one outlasts Tidemark's own look at a setting"),
    ],
  ]),
  ...mutantsOf('src/engines/sql/state/callers.ts', [
    [
      'finished-request-keeps-tenant',
      "key: request, pool, session, request: undefined, continues: 'except-tenant'",
      "key: request, pool, session, request: undefined, continues: 'all'",
      ofCallers("jobs that inherit a finished request's context do not pass a tenant on"),
    ],
  ]),
]
