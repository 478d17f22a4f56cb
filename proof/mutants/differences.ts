/** The rules that keep reads off a replica which could answer differently from the primary. */
import { mutantsOf, type SourceMutant } from './mutant.ts'

const differing = (name: string) =>
  ['test/mysql/differing-replica.long.test.ts', `a replica that differs, on MariaDB ${name}`] as const
const ZONES = differing('the primary serves CONVERT_TZ and views while only it has a zone')
const ERRANT = differing('after a write to the replica, only the read pool uses it until the advice is followed')

export const DIFFERENCE_MUTANTS: readonly SourceMutant[] = [
  ...mutantsOf('src/engines/mysql/statement/analyse.ts', [
    ['text-search-offloaded', "token === 'match'", 'false', differing('MATCH needs the hint or the read pool')],
  ]),
  ...mutantsOf('src/engines/mysql/send/zone-reads.ts', [
    ['zones-not-compared', 'if (statement.convertsTime) return true', '', ZONES],
    ['view-hides-zone', 'this.#convertsInView(statement))', 'false)', ZONES],
  ]),
  ...mutantsOf('src/engines/mysql/connections/note-rows.ts', [
    ['errant-server-behind-address', 'errantOrigins(executed, ofPrimary).length === 0', 'true', ERRANT],
  ]),
  ...mutantsOf('src/core/node/node-view.ts', [
    [
      'differing-rows-served',
      'settingsDifference(views.own.rows, views.primary.rows)',
      'undefined',
      differing('a variable that endangers the rows leaves the replica to the read pool'),
    ],
  ]),
  ...mutantsOf('src/core/walk/router.ts', [
    [
      'position-queried-for-unfit-replicas',
      'this.#unfitFor(request) :',
      'undefined :',
      [
        'test/core/latest.test.ts',
        'a read with the guarantee latest queries no position while every replica differs: useReplicas true',
      ],
    ],
  ]),
  ...mutantsOf('src/engines/mysql/connections/unreplicated-tables.ts', [
    [
      'cascade-not-followed',
      'tables.add(child)',
      'void child',
      [
        'test/mysql/unreplicated.long.test.ts',
        'tables that replicas lack, on MariaDB a filter also hides the cascades from its table',
      ],
    ],
  ]),
  ...mutantsOf('src/engines/postgres/server/settings/collations.ts', [
    [
      'later-collation-not-compared',
      'isCopyOfC ? [] : [own, other]',
      '[]',
      [
        'src/engines/postgres/server/settings/collations.test.ts',
        'a collation that is newer than the primary’s answer has another library',
      ],
    ],
  ]),
]
