/** The safety rules of the proxy's router. */
import { mutantsOf, type SourceMutant } from './mutant.ts'

const testIn = (file: string) => (test: string) => [`test/proxy/${file}.test.ts`, test] as const
const routing = testIn('routing.long')
const rules = testIn('safety-rules.long')
const commitWait = testIn('commit-wait.long')
const faults = testIn('faults.long')
const sameAnswers = testIn('same-answers.long')
const absent = testIn('absent-client.long')
const fastPath = testIn('fast-path.long')
const pooled = (what: string) => testIn('pooler.long')(`behind the proxy, a pooler ${what}`)
const conversation = (name: string) => routing(`the answers are those of the primary: ${name}`)
const onPrimary = (what: string) => rules(`the primary serves a read that ${what}`)
const pinned = (what: string) => routing(`a transaction ${what} stays on the primary`)
const held = (what: string) => commitWait(`commit wait holds the answer to ${what}`)

export const PROXY_MUTANTS: readonly SourceMutant[] = [
  ...mutantsOf('src/proxy/client/route/preparation.ts', [
    [
      'pooled-request-is-split',
      'servers.primary!.isPooled',
      'false',
      pooled('does not swap the statements of two clients of app'),
    ],
  ]),
  ...mutantsOf('src/proxy/client/route/router.ts', [
    ['pinned-transaction-moves', 'canMove ? chooseDestination', 'true ? chooseDestination', pinned('with a locking clause')],
    [
      'read-overtakes',
      'if (isQuiet) return this.#toReplica',
      'if (true) return this.#toReplica',
      rules('a read does not overtake a write that waits for a lock'),
    ],
    [
      'open-request-moves',
      'if (isOpen || last.isCopy)',
      'if (last.isCopy)',
      rules('a read sees the uncommitted write of its own request'),
    ],
    ['no-barrier', 'if (waitsForAnswers)', 'if (false)', rules('a write behind a failed Parse does not run')],
    ['runs-on-after-error', "if (this.#flow === 'own-sync')", 'if (false)', conversation('an error before Flush')],
    [
      'commit-not-confirmed',
      'isConfirmed = isEnd &&',
      'isConfirmed = false &&',
      routing('commit does not succeed in a session that an operator has ended a moment ago'),
    ],
    [
      'cancelled-request-runs',
      'if (isCancelled) return',
      'if (false) return',
      faults('a cancel request ends a read that waits for its replica, and no later one'),
    ],
    [
      'begin-not-handed-over',
      'if (transaction.isAhead) await',
      'if (false) await',
      sameAnswers("the proxy's own statements if the deferred BEGIN fails, the write behind it does not run"),
    ],
    [
      'now-later-than-read',
      'needsStartTime(this.#client) &&',
      'false &&',
      routing('a transaction has a now() that is earlier than every row that its reads missed: begin'),
    ],
    [
      'write-after-failed-begin',
      'return this.#refuse(request, outcome.bytes)',
      'return next()',
      sameAnswers("the proxy's own statements if the deferred BEGIN fails, the write behind it does not run"),
    ],
  ]),
  ...mutantsOf('src/proxy/client/route/obstacle.ts', [
    [
      'unchecked-user-moves',
      'context.connector.isUnchecked(servers.primary!)',
      'false',
      rules('the primary serves a user whose connection cannot be checked'),
    ],
    [
      'pooled-session-moves',
      'servers.primary!.isPooled',
      'false',
      rules('the primary serves a client whose session is behind a pooler'),
    ],
    [
      'request-without-sync-moves',
      'if (!isWhole(request)) return',
      'if (false) return',
      onPrimary('is followed by a simple query, and not by Sync'),
    ],
    [
      'named-portal-moves',
      'transaction.canMove && (portal ||',
      'transaction.canMove && (false ||',
      onPrimary('names a portal in a transaction'),
    ],
    ['unread-portal-moves', 'if (!runsAllPortals(request))', 'if (false)', onPrimary('leaves a portal unread')],
    ['question-about-server-moves', 'shape.identifiesServer', 'false', onPrimary("queries the server's role")],
    ['primary-only-moves', 'if (standby)', 'if (true)', onPrimary('takes a lock')],
    ['computed-setting-moves', "if (readsSettings === 'any' &&", 'if (false &&', onPrimary('reads a setting of unknown name')],
    ['seeded-random-moves', 'shape.usesRandom', 'false', onPrimary('draws random numbers after a seed')],
    ['transaction-time-moves', 'classified.dependsOnTransaction', 'false', onPrimary("reads its transaction's time")],
    [
      'old-literals-move',
      '!meansTheSame(prepared, state.dialect)',
      'false',
      conversation('literals that were read in another time zone'),
    ],
    [
      'temporary-table-moves',
      'if (settings.hasTemporary)',
      'if (false)',
      routing("a client's state its temporary table hides the other one, until it is dropped"),
    ],
    ['timed-transaction-moves', 'transaction.canMove && hasTimeLimit(client)', 'false', pinned('with a time limit')],
    ['snapshot-moves', 'return isFit ?', 'return true ?', rules('no replica is tried for a transaction that keeps its snapshot')],
  ]),
  ...mutantsOf('src/proxy/client/route/read-scope.ts', [
    ['token-overrides-latest', "own === 'latest'", 'false', commitWait('tokens give way to a latest that the client has set')],
    [
      'no-fence',
      "? named : 'latest'",
      "? named : 'eventual'",
      routing('the guarantee a read sees a write through another proxy, and with eventual it does not'),
    ],
    [
      'writes-by-old-state',
      'if (!transaction.mayWrite)',
      'if (true)',
      rules('with eventual, a transaction that may write reads no old state'),
    ],
  ]),
  ...mutantsOf('src/proxy/client/route/replica-read.ts', [
    [
      'proxy-ignores-cost',
      'cost: costOf(this.request),',
      '',
      testIn('costly-reads.long')('a costly read waits for a lagging replica, and sees the write before it'),
    ],
    [
      'transaction-changes-replica',
      ': client.bookmarks.of(this.#scope)',
      ': undefined',
      rules('with eventual, a transaction stays on its replica'),
    ],
    [
      'judged-by-earlier-server',
      'connection.incarnation !== ticket.incarnation',
      'false',
      faults("a new connection is checked: the replica's address may lead to a server that is behind"),
    ],
    [
      'loss-not-told',
      'if (outcome?.possiblyLost)',
      'if (false)',
      commitWait('tokens report a write that a failover has lost, once'),
    ],
  ]),
  ...mutantsOf('src/proxy/client/route/replica-answer.ts', [
    ['portal-cut-short', 'more.rows.length > 0 ||', '', conversation('a portal in a transaction')],
    [
      'cancelled-read-repeated',
      'isRetryable(error)',
      'true',
      faults('a read that the replica itself cancels, as at a time-out, is not repeated'),
    ],
    [
      'other-columns-served',
      'onOtherColumns(): void {',
      'onOtherColumns(): void { return;',
      routing("a client's state its prepared statement is refused when a migration has changed the columns"),
    ],
  ]),
  ...mutantsOf('src/engines/postgres/statement/catalog-classifier.ts', [
    [
      'verdict-outlives-ddl',
      'isCertain ? this.#kept.get(anywhere) : undefined',
      'this.#kept.get(anywhere)',
      fastPath("another client's DDL ends the verdict on a text"),
    ],
  ]),
  ...mutantsOf('src/proxy/backend/socket-check.ts', [
    [
      'new-connection-unchecked',
      'await this.#compare(',
      'void (',
      faults("a new connection is checked: the replica's address may lead to a server that is behind"),
    ],
  ]),
  ...mutantsOf('src/proxy/backend/balanced.ts', [
    [
      'judged-by-another-server',
      'const server = this.#serverAt(startedAt)',
      'const server = [...this.#servers.values()].find(each => covers(each.seen, fence)) ?? this.#serverAt(startedAt)',
      testIn('addresses.long')(
        'behind HAProxy with one replica a minute behind, no write is missed, and the clients move to the other',
      ),
    ],
  ]),
  ...mutantsOf('src/proxy/backend/wire/outbox.ts', [
    [
      'copy-runs-with-other-columns',
      'if (step === this.#guard)',
      'if (false)',
      absent('a statement that only a replica has fails its transaction'),
    ],
  ]),
  ...mutantsOf('src/proxy/client/state/prepared-statements.ts', [
    [
      'late-copy-reads-literals-anew',
      'prepared && isPrimary ?',
      'false ?',
      absent('a statement that only a replica has keeps its literals if its table was locked during a SET: in a transaction'),
    ],
    [
      'failed-copy-aborts-transaction',
      'isInTransaction = primary.status !== STATUS.idle',
      'isInTransaction = false',
      absent('a statement that only a replica has spares a transaction that has read'),
    ],
    [
      'placeholder-is-run',
      'connection.unwanted.add(name)',
      '',
      absent(
        'a statement that only a replica has fails in a transaction that has written, if SQL runs it after a Parse of its name',
      ),
    ],
    ['primary-never-catches-up', 'this.#away.size > 0', 'false', absent('a statement that only a replica has is listed')],
  ]),
  ...mutantsOf('src/proxy/client/heartbeat.ts', [
    ['busy-client-ended', 'servers.primary.ping()', '', absent('idle time-outs spare a busy client, and end an idle one')],
  ]),
  ...mutantsOf('src/proxy/client/state/servers.ts', [
    [
      'settings-not-copied',
      '=== undefined && this.#matches(replica, needs)',
      '=== undefined',
      routing("a client's state its tenant and its role follow it to the replica"),
    ],
  ]),
  ...mutantsOf('src/proxy/client/state/session-state.ts', [
    [
      'code-changes-no-setting',
      'if (onlyReads(classified) || statement.onlySetsLocally',
      'if (true',
      routing("a client's state a tenant that a trigger sets is not lost"),
    ],
    [
      'savepoint-keeps-settings',
      'if (controls || pins)',
      'if (false)',
      routing('a transaction follows a local setting back to a savepoint'),
    ],
    [
      'reload-ignored',
      'if (reloads !== this.#reloads)',
      'if (false)',
      sameAnswers(
        "a replica has the settings of the primary's session a reload of the isolation level ends the replica reads of transactions",
      ),
    ],
  ]),
  ...mutantsOf('src/proxy/client/route/primary-request.ts', [
    [
      'back-from-primary',
      'if (this.#showsData)',
      'if (false)',
      commitWait('commit wait a transaction that has read on the primary does not go back in time'),
    ],
    ['lock-does-not-pin', 'if (this.#pins) transaction.leave()', '', pinned('with a table lock')],
  ]),
  ...mutantsOf('src/engines/sql/statement/consequences.ts', [
    ['writing-select-not-held', 'pins && mayTouchRows', "kind === 'write'", held('a function in a SELECT')],
  ]),
  ...mutantsOf('src/proxy/client/state/commit-gate.ts', [
    ['failed-commit-not-held', 'step?.shape?.commits', 'false', commitWait('commit wait holds an error at COMMIT')],
    ['commit-not-held', "tag === 'COMMIT' ||", '', held('COMMIT before Flush')],
    ['error-not-held', '|| type === BACK.error', '', held('an error before Flush')],
    [
      'notification-not-held',
      'return type === BACK.notification ||',
      'return',
      commitWait("commit wait holds a duplicate key and a notification, which reveal another client's commit"),
    ],
  ]),
]
