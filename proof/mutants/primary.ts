/** The rules that keep writes off a wrong primary, and that report what a failover has lost. */
import { mutantsOf, type SourceMutant } from './mutant.js'

const ofSystems = (name: string) => ['src/core/failover/system-check.test.ts', `without a configured primary ${name}`] as const
const ofLosses = (name: string) => ['test/core/failover-losses.test.ts', `with LSNs ${name}`] as const
const onMariadb = (file: string, name: string) => [`test/mysql/${file}.long.test.ts`, name] as const

export const PRIMARY_MUTANTS: readonly SourceMutant[] = [
  ...mutantsOf('src/core/failover/likely-system.ts', [
    [
      'lone-subscriber-used',
      'awaited !== undefined && winner.isSubscriber',
      'false',
      ofSystems('a logical replica gets nothing until'),
    ],
    ['wrong-system-stays', 'givesWay ? winner.system : inUse', 'inUse', ofSystems('the server in use gives way')],
  ]),
  ...mutantsOf('src/core/failover/followers.ts', [
    [
      'backup-is-a-standby',
      'return !hasReconnected && olderSenders >= (wasWatched ? 1 : followers.length)',
      'return false',
      ['src/core/failover/choose-primary.test.ts', 'a backup has connected as well'],
    ],
  ]),
  ...mutantsOf('src/core/failover/choose-primary.ts', [
    [
      'cascade-breaks-tie',
      'outranks(claim, inUse, witnesses)',
      'outranks(claim, inUse, nodes)',
      ['src/core/failover/choose-primary.test.ts', 'has inherited its decision'],
    ],
  ]),
  ...mutantsOf('src/core/failover/gtid-claims.ts', [
    [
      'crashed-primary-goes-on',
      'configured.seen.hasCommittedSinceStart === true && ',
      '',
      onMariadb('unwatched-promotion', 'on MariaDB a detached replica without a write'),
    ],
  ]),
  ...mutantsOf('src/engines/mysql/connections/server-start.ts', [
    [
      'carry-is-a-restart',
      'life: exactLife(answer)',
      'life: answer.life',
      onMariadb('same-address', 'on MariaDB 16 million calls'),
    ],
  ]),
  ...mutantsOf('src/core/database/failover-losses.ts', [
    ['fork-point-not-awaited', 'await this.#detector.pendingHistory', '', ofLosses('commits that a poll has seen')],
    [
      'own-commit-forgotten',
      ' || hasCommitted',
      '',
      ['test/engines/default-failover.long.test.ts', 'on PostgreSQL the log says that it cannot verify a transaction'],
    ],
  ]),
]
