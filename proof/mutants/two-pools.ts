/** The rules of `db.primary.pool` and `db.replica.pool`. */
import { mutantsOf, type SourceMutant } from './mutant.ts'

const rule = (name: string) =>
  ['test/rules/two-pools.long.test.ts', `two pools keep their routing, on PostgreSQL ${name}`] as const
const habit = (name: string) => ['test/pool/two-pools.long.test.ts', name] as const
const locked = (name: string) =>
  [
    'test/pool/two-pools-locks.long.test.ts',
    `statements that wait for a lock, on PostgreSQL leave a connection for an author's read: ${name}`,
  ] as const
const silent = (name: string) =>
  [
    'test/pool/two-pools-silent-primary.long.test.ts',
    `the read pool without an answer from the primary, on PostgreSQL ${name}`,
  ] as const
const queued = (name: string) => ['src/core/walk/replica-queue.test.ts', name] as const

const separate = (name: string) =>
  ['test/pool/read-pool-connections.long.test.ts', `the read pool's connections, on PostgreSQL ${name}`] as const

const KEEPS_USER = separate("a read that moves keeps the reader's user, and no other pool reads as that user")
const LONG_SILENCE = silent('a long silence gives the marked fallback, while db.pool and an author keep waiting')

export const TWO_POOLS_MUTANTS: readonly SourceMutant[] = [
  ...mutantsOf('src/engines/sql/send/read-pool/replica-pool.ts', [
    [
      'lag-check-follows-session',
      '!hasThem &&',
      'false &&',
      rule(
        "the replica pool, like a plain pool on PostgreSQL's replica answers a lag check from there for a client that is pinned to the primary",
      ),
    ],
  ]),
  ...mutantsOf('src/engines/sql/options/pool-options.ts', [
    ['read-pool-weakens-latest', ' && options.guarantee === undefined', '', rule('the replica pool never weakens latest')],
    [
      'read-pool-ignores-token',
      "guarantee: 'read-your-writes' as const",
      "guarantee: 'eventual' as const",
      rule('the primary pool gives a token for a write, which moves only the reads of its author'),
    ],
  ]),
  ...mutantsOf('src/engines/sql/send/pending-statement.ts', [
    [
      'update-takes-spare',
      'share: shareOfStatement(classified, options),',
      '',
      locked('updates through db.pool beside Sequelize'),
    ],
  ]),
  ...mutantsOf('src/core/read/silent-primary.ts', [
    ['late-poll-makes-stale', ' || !isLongSilent(primary)', '', silent('a stall makes no read stale')],
    ['every-pool-leaves-silent-primary', "options.side !== 'replica' || ", '', LONG_SILENCE],
    ['author-fails-for-silence', 'lowersFence || ', 'true || ', LONG_SILENCE],
  ]),
  ...mutantsOf('src/core/read/read-failures.ts', [
    [
      'timed-out-report-loads-primary',
      'isReadable(node, undefined) ? error : failure',
      'failure',
      queued("reports of 500 ms get the application's timeout, and not the primary"),
    ],
    [
      'timed-out-report-skips-replica',
      'ladder.some(fallsBackToPrimary) && this.#dependsOn([node], walk)',
      'true',
      queued('a report that has timed out tries the other replica'),
    ],
    [
      'report-fails-for-silent-replica',
      'await untilAborted(context.monitor.poll(node), signal)',
      '',
      queued('a report leaves a silent replica, even if it times out before a poll does'),
    ],
  ]),
  ...mutantsOf('src/core/walk/overload.ts', [
    [
      'report-leaves-slow-queue',
      'isForReplicas && connections.readsOn(replica).length > 0',
      'false',
      queued('reports stay on the replica if they are longer than the limit for connecting'),
    ],
    [
      'report-waits-for-transactions',
      ' && connections.readsOn(replica).length > 0',
      '',
      queued('by default, a report leaves a pool that transactions have filled, because they may be waiting for it'),
    ],
  ]),
  ...mutantsOf('src/engines/sql/application-pools.ts', [
    [
      'read-pool-weakens-background',
      'if (this.#current.isInBackground) return usual',
      '',
      rule("the replica pool never weakens a hint, background work or a login store's write-back"),
    ],
  ]),
  ...mutantsOf('src/engines/sql/pool/client-rules.ts', [
    [
      'read-pool-client-writes',
      'if (refusal !== undefined) throw refusal',
      '',
      rule('the replica pool refuses a write, also where its reads run on the primary'),
    ],
  ]),
  ...mutantsOf('src/engines/sql/connections/separate-pools.ts', [
    ['read-pool-borrows-writer', "sideOfNode(this.#context) === 'primary'", 'false', KEEPS_USER],
  ]),
  ...mutantsOf('src/core/cluster/differing-replicas.ts', [
    ['other-user-serves', 'differences.set(node, reason)', 'void reason', KEEPS_USER],
  ]),
  ...mutantsOf('src/engines/sql/two-pools.ts', [
    [
      'promoted-keeps-read-setup',
      'target.replaceConnections()',
      '',
      habit("after a promotion, no write gets a connection that the replica pool's listener has made read-only"),
    ],
  ]),
]
