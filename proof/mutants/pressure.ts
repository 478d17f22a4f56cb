/** The rules for a primary that is full, and for how long a read waits for a replica. */
import { mutantsOf, type SourceMutant } from './mutant.ts'

const full = (name: string) => ['test/core/full-primary.test.ts', name] as const
const moved = (name: string) =>
  ['src/modes/order/request-order.test.ts', `after one read of the read pool has moved to the primary, ${name}`] as const
const costly = (name: string) => ['test/core/costly-reads.test.ts', name] as const
const estimate = (name: string) => ['src/core/routing/read-cost.test.ts', name] as const
const DEAD_REPLICA = [
  'test/engines/full-primary.long.test.ts',
  "a full primary on PostgreSQL a dead replica's transactions use the primary's room, leave its last connections, and can read beside themselves",
] as const

export const PRESSURE_MUTANTS: readonly SourceMutant[] = [
  ...mutantsOf('src/core/walk/slots.ts', [
    [
      'reads-wait-for-slots-behind-writes',
      '!isTokenless(guarantee) ||',
      'true ||',
      full('a backlog of writes delays reads without a session by one pass of the queue'),
    ],
    [
      'session-takes-whole-pool',
      'return by?.caller !== undefined || (',
      'return (',
      full("one session's reads still take only half of the pool"),
    ],
  ]),
  ...mutantsOf('src/core/fairness/read-backlog.ts', [
    [
      'whole-burst-begins',
      'own < MAX_BEGUN',
      'true',
      full('only a part of a burst begins at once, in order, and another caller does not wait for the rest'),
    ],
    [
      'backlog-outlasts-timeout',
      'read(this.#clock.now() - since)',
      'read(0)',
      full("the wait of a burst counts towards the user's connection timeout"),
    ],
  ]),
  ...mutantsOf('src/core/read/reads.ts', [
    [
      'eventual-waits-in-backlog',
      'share ?? needs.guarantee',
      "share ?? 'all'",
      full('a read that any replica may serve does not wait for a burst on the primary'),
    ],
    [
      'each-reader-has-a-line',
      'isReadPool(share) ? READ_POOL : ',
      '',
      full("an ORM's readers share one line, although each read names its own pool"),
    ],
  ]),
  ...mutantsOf('src/modes/order/callers.ts', [
    [
      'pause-does-not-shorten-wait',
      ' this.#queryLate()\n',
      ' return\n',
      moved("the job's pause of 10000 ms counts towards the wait for the replica"),
    ],
  ]),
  ...mutantsOf('src/modes/order/request-order.ts', [
    [
      'jobs-never-return',
      'this.#longWaitMs(replica)',
      'LONG_WAIT_MS',
      moved('the reads return in order to a replica that lags by 8000 ms'),
    ],
    [
      'jobs-wait-for-stopped-replica',
      'replay.advancedAt < ADVANCING_MS',
      'replay.advancedAt < Infinity',
      moved('no read waits long for a replica that has stopped'),
    ],
    [
      'order-fails-limited-reads',
      'isLasting: bookmark instanceof LastingBookmark',
      'isLasting: false',
      moved('maxInFlight fails no read while the replica is paused'),
    ],
  ]),
  ...mutantsOf('src/core/routing/read-cost.ts', [
    [
      'lock-inflates-cost',
      'Math.min(this.#provenMs, provenMs)',
      'provenMs',
      estimate('a lock inflates no estimate, however many reads it holds'),
    ],
    [
      'locked-reads-count-twice',
      'mayRise && now >= this.#watchesFrom',
      'mayRise',
      estimate('a lock inflates no estimate, however many reads it holds'),
    ],
    [
      'blocked-loop-inflates-cost',
      'this.#clock.afterTurn === undefined',
      'true',
      estimate('a blocked event loop inflates no estimate'),
    ],
    [
      'cost-never-falls',
      'this.ms = Math.min(this.ms, tookMs)',
      '',
      estimate('one quick run lowers the estimate, a failure does not, and slow runs raise it again'),
    ],
  ]),
  ...mutantsOf('src/core/walk/waits.ts', [
    [
      'cost-buys-no-wait',
      '.leftMs(now) + (cost?.waitMs ?? 0)',
      '.leftMs(now)',
      costly('a read of 300 ms at 30 ms of lag runs on b'),
    ],
    [
      'cost-counts-twice',
      'allowance.skipRefill(startedAt, tookMs + tookMs / WAIT_SHARE)',
      '',
      costly('a page takes at most 15 ms plus half of its time longer, at 14 ms of lag'),
    ],
    [
      'requests-share-allowance',
      'this.#requests.current()',
      'undefined',
      costly('each HTTP request has an allowance of its own, without the middleware'),
    ],
  ]),
  ...mutantsOf('src/core/routing/fastest.ts', [
    [
      'distance-counts-per-read',
      'Math.min(latencyMs, MAX_CROWDING_MS)',
      'latencyMs',
      costly('no read waits for a replica while a distant primary has a free connection'),
    ],
  ]),
  ...mutantsOf('src/core/latest/latest-fences.ts', [
    [
      'costly-read-skips-query',
      '(cost?.waitMs ?? 0) >',
      '0 >',
      costly('a costly read still asks for a position at the end of a long chain'),
    ],
  ]),
  ...mutantsOf('src/core/walk/router.ts', [
    ['waiting-transaction-keeps-slot', ' || isTransactionOfReadPool(walk)', '', DEAD_REPLICA],
  ]),
  ...mutantsOf('src/engines/sql/connections/read-pool-limit.ts', [
    ['read-pool-fills-primary', 'await queryLimits().catch(() => [])', '[] as ConnectionLimit[]', DEAD_REPLICA],
  ]),
]
