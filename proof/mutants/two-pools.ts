/** The rules of `db.primary.pool` and `db.replica.pool`. */
import { mutantsOf, type SourceMutant } from './mutant.js'

const rule = (name: string) =>
  ['test/rules/two-pools.long.test.ts', `two pools keep their routing, on PostgreSQL ${name}`] as const
const habit = (name: string) => ['test/pool/two-pools.long.test.ts', name] as const

export const TWO_POOLS_MUTANTS: readonly SourceMutant[] = [
  ...mutantsOf('src/engines/sql/two-pools/pool-options.ts', [
    ['read-pool-weakens-latest', ' && options.guarantee === undefined', '', rule('the replica pool never weakens latest')],
    [
      'read-pool-ignores-token',
      "guarantee: 'read-your-writes' as const",
      "guarantee: 'eventual' as const",
      rule('the primary pool gives a token for a write, which moves only the reads of its author'),
    ],
  ]),
  ...mutantsOf('src/engines/sql/database.ts', [
    [
      'read-pool-weakens-background',
      'if (this.isInBackground) return usual',
      '',
      rule("the replica pool never weakens a hint, background work or a login store's write-back"),
    ],
  ]),
  ...mutantsOf('src/engines/sql/checkout.ts', [
    [
      'read-pool-client-writes',
      'if (refusal !== undefined) throw refusal',
      '',
      rule('the replica pool refuses a write, also where its reads run on the primary'),
    ],
  ]),
  ...mutantsOf('src/engines/sql/two-pools/two-pools.ts', [
    [
      'two-pools-share-no-spare',
      'target.divide()',
      'void 0',
      habit('two pools, on PostgreSQL a program that uses neither keeps the size of its pools'),
    ],
    [
      'promoted-keeps-read-setup',
      'else target.replaceConnections()',
      '',
      habit("after a promotion, no write gets a connection that the replica pool's listener has made read-only"),
    ],
  ]),
]
