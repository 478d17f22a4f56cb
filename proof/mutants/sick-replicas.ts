/** The rules for stuck and promoted replicas. */
import { mutantsOf, type SourceMutant } from './mutant.js'

const simulated = (name: string) => ['src/engines/simulated/sick-replicas.test.ts', name] as const
const real = (name: string) => ['test/engines/sick-replicas.long.test.ts', name] as const
const NEW_PROCESS = real('PostgreSQL status warns, and a new process knows at once, but leaves the last connection to writes')

export const SICK_REPLICA_MUTANTS: readonly SourceMutant[] = [
  ...mutantsOf('src/core/routing/router.ts', [
    [
      'stuck-replica-serves',
      'stuckMs === undefined ||',
      'true ||',
      simulated('a stuck replica serves at once the reads for which the primary has no place'),
    ],
  ]),
  ...mutantsOf('src/core/routing/free-slot.ts', [
    [
      'read-takes-last-connection',
      '? 1 : 2',
      '? 1 : 1',
      ['src/core/routing/free-slot.test.ts', 'the last connection is left to writes'],
    ],
  ]),
  ...mutantsOf('src/engines/postgres/server/position-query.ts', [
    ['standby-tells-no-lag', 'row.replay_age !== undefined', 'false', NEW_PROCESS],
  ]),
  ...mutantsOf('src/core/cluster/renewal.ts', [
    [
      'monitor-stays-on-promoted',
      'isUnfit(node.servers.get(last.incarnation), MAX_LAG_MS)',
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
