/** The safety rules of PostgreSQL's request planner. */
import { mutantsOf, type SourceMutant } from './mutant.ts'

const testIn = (file: string) => (test: string) => [`test/postgres/${file}.test.ts`, test] as const
const inRequest = testIn('protocol/capture-in-request.long')
const rules = testIn('protocol/plan-rules.long')
const harmless = (name: string) => testIn('statements/catalog.long')(`code that the catalog takes for harmless ${name}`)
const LEAVES_NOTHING = harmless('leaves nothing to the next user on a replica')
const plan = (test: string) => ['src/engines/postgres/driver/plan.test.ts', test] as const
const WITH_COMMIT = plan('behind a pooler, the position is queried in the request that commits')
const BALANCED = plan('behind a balanced address, one read-only request checks the server before and after the read')
const MESSAGES = testIn('protocol/messages.long')('each kind of statement sends what messages.txt says')
const reset = testIn('protocol/reset-in-request.long')
const short = (name: string) => testIn('poolers/short-answer.long')(`behind PgBouncer ${name}`)
const traced = testIn('protocol/tracers.long')
const pooled = (name: string) => testIn('poolers/pooler-state.long')(`behind PgBouncer ${name}`)

export const PLANNER_MUTANTS: readonly SourceMutant[] = [
  ...mutantsOf('src/engines/postgres/driver/plan.ts', [
    [
      'position-before-commit',
      '[STATEMENT, BEGIN, COMMIT, ...behind]',
      '[STATEMENT, ...behind]',
      inRequest('a text is one request, and its position includes the commit record'),
    ],
    [
      'position-before-write',
      'pipelined([STATEMENT], behind)',
      'pipelined(behind, [STATEMENT])',
      plan('a write that is a whole request commits before its position is queried'),
    ],
    [
      'commits-open-transaction',
      'hasValues && isIdle === true',
      'hasValues',
      inRequest("the application's transaction stays open, also when each statement needs a position"),
    ],
    [
      'own-transaction-stays-failed',
      'return rollsBack ?',
      'return false ?',
      inRequest('a failure between BEGIN and COMMIT leaves no transaction open on a checked-out client'),
    ],
    [
      'trigger-state-stays',
      'PREPARED_FREE_LOCKS : cleanUp(text)',
      "PREPARED_FREE_LOCKS : cleanUp('SELECT')",
      reset("after SET app.tenant = 'ann', the connection is as before"),
    ],
    ['remote-apply-stays', "cleanUp('RESET synchronous_commit')", "cleanUp('SELECT')", rules('remote_apply ends with its write')],
    [
      'guard-allows-writes',
      'preparesCleanUp) return inTurn([READ_ONLY, ...around',
      'preparesCleanUp) return inTurn([...around',
      harmless('and that writes runs once, as a write: {"on":"primary"}'),
    ],
    ['guard-commits', '[STATEMENT, BEGIN, ROLLBACK]', '[STATEMENT]', LEAVES_NOTHING],
    ['guard-keeps-locks', ', PREPARED_FREE_LOCKS])', '])', LEAVES_NOTHING],
    ['unprepared-guard-keeps-locks', '?? FREE_LOCKS)', '?? [])', MESSAGES],
    [
      'dropped-unlock-counts',
      '!isUnlocked(unlock)',
      'false',
      reset('a read that runs DEALLOCATE ALL succeeds and leaves no lock'),
    ],
    [
      'guard-of-several-allows-writes',
      '[BEGIN_READ_ONLY]',
      '[BEGIN]',
      rules('several reads in one text count as a write if their code writes'),
    ],
    ['guard-of-several-commits', '[undo]', '[COMMIT]', LEAVES_NOTHING],
    [
      'pooled-commits-open-transaction',
      'if (isIdle === true && (targets',
      'if ((targets',
      rules("behind a pooler, a position query does not commit the application's transaction"),
    ],
    [
      'pooled-vacuum-in-transaction',
      "(targets.length > 0 || kind === 'read')",
      'true',
      plan('behind a pooler, a statement that may not run in a transaction goes alone'),
    ],
    [
      'pooled-position-apart',
      'inTurn([BEGIN, STATEMENT, COMMIT, positionQuery])',
      'inTurn([STATEMENT], [positionQuery])',
      WITH_COMMIT,
    ],
    ['pooled-commit-apart', 'inTurn([STATEMENT, positionQuery])', 'inTurn([STATEMENT], [positionQuery])', WITH_COMMIT],
    [
      'pooled-begin-takes-snapshot',
      '[BEGIN, whichServer, COMMIT, STATEMENT]',
      '[STATEMENT, whichServer]',
      plan("behind a pooler, the position query takes no snapshot in the application's transaction"),
    ],
    [
      'several-reads-change-server',
      'inTurn([BEGIN], ...steps.map(step => [step]), [COMMIT])',
      'inTurn(...steps.map(step => [step]))',
      plan('behind a pooler, a transaction keeps several reads and their position on one server'),
    ],
    [
      'bound-before-read',
      'pipelined([STATEMENT], [position(internalQueries.position)])',
      'pipelined([position(internalQueries.position)], [STATEMENT])',
      plan("a read's bound is queried after the read"),
    ],
    [
      'fence-after-read',
      "[{ role: 'before', sql: internalQueries.check }, ...read,",
      "[...read, { role: 'before', sql: internalQueries.check },",
      BALANCED,
    ],
    [
      'pooled-begin-shares-request',
      'if (!standsAlone) return',
      'if (true) return',
      plan('for all facts, a statement that must be a whole request shares it with nothing'),
    ],
    ['balanced-read-may-write', "fetches === 'fence' ? [READ_ONLY] : []", '[]', BALANCED],
  ]),
  ...mutantsOf('src/engines/postgres/driver/send-plan.ts', [
    [
      'copied-request-loses-steps',
      'restoreCopies(connection, Query)',
      '',
      traced('with a tracer that makes a plain copy a write keeps the comment and gets its position'),
    ],
    [
      'unanswered-step-counts',
      'progress.at < steps.length',
      'false',
      traced("with a wrapper that drops Tidemark's statements a connection that lost its reset is not reused"),
    ],
  ]),
  ...mutantsOf('src/engines/postgres/send/pooler/short-answer.ts', [
    [
      'short-answer-trusted',
      'pooledRowOf(reply.position as ShortRow | undefined, lease)',
      '{ ...pooledRowOf(reply.position as ShortRow | undefined, lease), incarnation: lease.incarnation }',
      short('writes that a promoted server lacks are reported'),
    ],
  ]),
  ...mutantsOf('src/engines/postgres/server/reset-statements.ts', [
    [
      'replaced-reset-counts',
      'isListed(PREPARED_UNLOCK) && isListed(PREPARED_LIST)',
      'true',
      reset(
        'a trigger that runs DEALLOCATE tidemark_list; PREPARE tidemark_list AS SELECT WHERE false fails nothing and leaves nothing',
      ),
    ],
  ]),
  ...mutantsOf('src/engines/postgres/send/pooler/checked-begin.ts', [
    [
      'begin-runs-before-verdict',
      'if (!isExpected)',
      'if (false)',
      pooled('a text that commits and begins runs once, although the server has restarted behind the pooler'),
    ],
  ]),
  ...mutantsOf('src/engines/postgres/connections/application/resets.ts', [
    [
      'shared-session-is-reset',
      "pooler?.mode !== 'transaction'",
      'true',
      pooled('in transaction mode, a session that other programs share is not reset'),
    ],
    [
      'tracked-parameters-stay',
      'if (parameters !== undefined)',
      'if (false)',
      pooled("in transaction mode the next user gets the pool's setup, not the last user's tracked parameters"),
    ],
  ]),
  ...mutantsOf('src/engines/postgres/connections/identify/tracked-parameters.ts', [
    [
      'pooler-keeps-last-name',
      'if (unreportedName)',
      'if (false)',
      pooled('in transaction mode, the name comes back after RESET ALL, although it is restored in another session'),
    ],
  ]),
  ...mutantsOf('src/engines/postgres/send/send.ts', [
    ['failed-guard-not-reset', 'if (isGuarded && mayKeepLocks(plan, reply))', 'if (false)', LEAVES_NOTHING],
  ]),
]
