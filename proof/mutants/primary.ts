/** The rules that keep writes off a wrong primary, and that report what a failover has lost. */
import { mutantsOf, type SourceMutant } from './mutant.ts'

const ofSystems = (name: string) => ['src/core/failover/system-check.test.ts', `without a configured primary ${name}`] as const
const ofLosses = (name: string) => ['test/core/failover-losses.test.ts', `with LSNs ${name}`] as const
const ofChoice = (name: string) => ['src/core/failover/choose-primary.test.ts', name] as const
const onMariadb = (file: string, suite: string, name: string) =>
  [`test/mysql/${file}.long.test.ts`, `${suite}, on MariaDB ${name}`] as const

export const PRIMARY_MUTANTS: readonly SourceMutant[] = [
  ...mutantsOf('src/core/failover/likely-system.ts', [
    [
      'lone-subscriber-used',
      'awaited !== undefined && winner.isSubscriber',
      'false',
      ofSystems(
        'a logical replica gets nothing until the primary answers, also after a poll that does not tell of subscriptions',
      ),
    ],
    [
      'wrong-system-stays',
      'givesWay ? winner.system : inUse',
      'inUse',
      ofSystems('the server in use gives way to a primary with a standby, but not to a lone server'),
    ],
  ]),
  ...mutantsOf('src/core/failover/followers.ts', [
    [
      'backup-is-a-standby',
      'return !hasReconnected && olderSenders >= (wasWatched ? 1 : followers.length)',
      'return false',
      ofChoice('start: refuse split-brain (a backup has connected as well)'),
    ],
  ]),
  ...mutantsOf('src/core/failover/choose-primary.ts', [
    [
      'cascade-breaks-tie',
      'outranks(claim, inUse, witnesses)',
      'outranks(claim, inUse, nodes)',
      ofChoice('incumbent: use a (a stray with a cascading standby has inherited its decision)'),
    ],
  ]),
  ...mutantsOf('src/core/failover/gtid-claims.ts', [
    [
      'cascade-is-pointed',
      'position.pointedAt > since',
      'position.pointedAt > inUse.since',
      [
        'src/core/gtid/gtid-tracker.test.ts',
        'the last replica of a running primary is pointed at another before its promotion: the primary is a',
      ],
    ],
    [
      'crashed-primary-goes-on',
      'configured.seen.hasCommittedSinceStart === true && ',
      '',
      onMariadb(
        'unwatched-promotion',
        'a promotion that a process has not watched',
        'a detached replica without a write is no rival of a primary that goes on, but is one of a primary that has crashed',
      ),
    ],
  ]),
  ...mutantsOf('src/engines/mysql/connections/identify/server-start.ts', [
    [
      'carry-is-a-restart',
      'life: exactLife(answer)',
      'life: answer.life',
      onMariadb(
        'same-address',
        'behind one address',
        '16 million calls of UUID_SHORT() are no restart, for a running process or a new one',
      ),
    ],
  ]),
  ...mutantsOf('src/core/cluster/cluster.ts', [
    [
      'replay-of-unseen-timeline-counts',
      'isNext && promotedAt',
      'promotedAt',
      ['src/core/cluster/cluster.test.ts', 'the end of replay counts only if no timeline lies between: timeline 3, unknown'],
    ],
  ]),
  ...mutantsOf('src/core/notices/failover-losses.ts', [
    [
      'fork-point-not-awaited',
      'await this.#detector.pendingHistory',
      '',
      ofLosses('commits that a poll has seen are reported once, with a span that is tight around them'),
    ],
    [
      'own-commit-forgotten',
      '(hasCommitted &&',
      '(false &&',
      [
        'test/engines/default-failover.long.test.ts',
        'on PostgreSQL the log says that it cannot verify a transaction after the last poll',
      ],
    ],
    [
      'switchover-loses-nothing',
      "!isReset && this.#cluster.verdict(timeline, offset) === 'preserved'",
      '!isReset',
      [
        'test/engines/default-failover.long.test.ts',
        'a switchover with GTIDs, on MariaDB is logged as a loss only if the new primary lacks a commit, despite an old gap in the GTID sets',
      ],
    ],
    [
      'loss-not-logged',
      'if (isLogged)',
      'if (false)',
      [
        'test/engines/default-failover.long.test.ts',
        "the proxy's log reports the lost commit of a client, whether or not a poll has seen it",
      ],
    ],
  ]),
]
