/** The rules for stuck, overloaded and promoted replicas. */
import { mutantsOf, type SourceMutant } from './mutant.ts'

const simulated = (name: string) => ['src/core/walk/moves.test.ts', name] as const
const real = (name: string) => ['test/engines/unhealthy-replicas.long.test.ts', name] as const
const overloaded = (name: string) => ['src/core/walk/overload.test.ts', name] as const
const ONLY_GAINS = overloaded('timed reads: only the statement that gains leaves, and only until the replica has recovered')
const HALF_POOL = simulated(
  'a request finds no slot while moved transactions hold half of the pool, and then stays on the replicas',
)
const NEW_PROCESS = real('PostgreSQL status warns, and a new process knows at once, but leaves the last connection to writes')

export const UNHEALTHY_REPLICA_MUTANTS: readonly SourceMutant[] = [
  ...mutantsOf('src/core/walk/moves.ts', [
    [
      'request-returns-to-stuck',
      "this.#depart(walk, replica, 'replica-stuck', DECISION_MS)",
      'void 0',
      simulated('a request that stays open returns only after a replica has recovered'),
    ],
    [
      'request-returns-to-overloaded',
      'return (hasLeft && !hasOutwaited) ||',
      'return',
      overloaded('a request does not return to the overloaded replica that it has left'),
    ],
    ['request-leaves-halfway', 'staysUntil = now + DECISION_MS', 'staysUntil = now', HALF_POOL],
    ['transaction-frees-slot-early', 'if (!isKept) slot()', 'slot()', HALF_POOL],
    [
      'stuck-replica-serves',
      'stuckMs !== undefined &&',
      'false &&',
      simulated('a stuck replica serves at once the reads for which the primary has no place'),
    ],
  ]),
  ...mutantsOf('src/core/node/read-times.ts', [
    ['report-moves-without-gain', 'tookMs >= slow.fastestMs / 2', 'false', ONLY_GAINS],
    ['recovery-goes-unseen', '++slow.moves % MOVES_PER_RECHECK === 0', 'false', ONLY_GAINS],
    ['probes-without-limit', 'this.#probes < 1', 'false', overloaded('timed reads: many different reports share a few probes')],
  ]),
  ...mutantsOf('src/core/walk/overload.ts', [
    [
      'every-read-queues-first',
      'SKIP_QUEUE_MS = 2_000',
      'SKIP_QUEUE_MS = 0',
      overloaded('while an overload lasts, most reads do not queue before they move'),
    ],
    [
      'overload-outlasts-idle-pool',
      'this.#provenAt.delete(replica)',
      '',
      overloaded('an idle pool ends the overload, so the next burst stays'),
    ],
    [
      'overload-renews-itself',
      'if (isOverdue) this.#noteOverload',
      'this.#noteOverload',
      overloaded('after a stall, a replica gets all reads back although its pool is always full'),
    ],
  ]),
  ...mutantsOf('src/database/node-status.ts', [
    [
      'status-has-own-lag-limit',
      'cluster.lagLimits.stuckMs',
      '30_000',
      simulated('a stuck replica with maxLagMs 2000, routing, status and the log agree'),
    ],
  ]),
  ...mutantsOf('src/engines/postgres/server/internal-queries.ts', [
    [
      'quiet-time-counts-as-lag',
      'WHEN pg_catalog.pg_is_wal_replay_paused()',
      'WHEN true',
      real('PostgreSQL a new process does not take a quiet time for lag'),
    ],
  ]),
  ...mutantsOf('src/proxy/client/route/replica-read.ts', [
    [
      'proxy-frees-slot-early',
      '(this.#releaseSlot = releaseSlot)',
      'releaseSlot()',
      [
        'test/postgres/connections/overload.long.test.ts',
        'in the proxy, clients that have left a stuck replica do not wait, and 16 of their reads keep a newcomer there',
      ],
    ],
  ]),
  ...mutantsOf('src/core/walk/free-slot.ts', [
    ['moved-reads-fill-pool', 'poolSizeOf(primary) / 2', 'poolSizeOf(primary)', HALF_POOL],
    [
      'read-takes-last-connection',
      '? 1 : 2',
      '? 1 : 1',
      ['src/core/walk/free-slot.test.ts', 'the last connection is left to writes'],
    ],
  ]),
  ...mutantsOf('src/engines/postgres/server/position-query.ts', [
    ['standby-tells-no-lag', 'row.replay_age ?', 'false ?', NEW_PROCESS],
  ]),
  ...mutantsOf('src/core/cluster/renewal.ts', [
    [
      'monitor-stays-on-promoted',
      'isUnfit(server, lagLimits.maxLagMs)',
      'false',
      simulated(
        'a balanced address is tried more and more rarely while it leads to the promoted server, and used when it has moved',
      ),
    ],
  ]),
  ...mutantsOf('src/core/read/balanced-connection.ts', [
    [
      'connection-stays-on-stuck',
      'hasBetter &&',
      'false &&',
      simulated('a balanced address with a stuck and a healthy server ends up with connections to the healthy one'),
    ],
    [
      'closes-without-pause',
      'servers.takeClose(clock.now())',
      'true',
      simulated(
        'a balanced address that leads only the monitor to a healthy server gets few new connections, and serves no old page',
      ),
    ],
  ]),
]
