/** The rules for the idle connections that stay out of the driver's pool. */
import { mutantsOf, type SourceMutant } from './mutant.js'

const frozen = (name: string) => ['test/postgres/connections/frozen-process.test.ts', name] as const
const onTime = (min: number) => frozen(`idle connections close on time without a further request, down to a min of ${min}`)
const WITHOUT_TICK = [
  'test/orm/readers/readers.long.test.ts',
  "readers, on PostgreSQL with Knex no statement needs process.nextTick, which Jest's fake timers hold back",
] as const

export const IDLE_CONNECTION_MUTANTS: readonly SourceMutant[] = [
  ...mutantsOf('src/engines/postgres/connections/application/idle-leases.ts', [
    ['idle-never-swept', 'lease.sweepAt < this.#nextSweepAt', 'false', onTime(0)],
    ['idle-swept-once', 'Math.min(...this.#leases.map(({ sweepAt }) => sweepAt))', 'NEVER', onTime(0)],
    ['idle-waits-in-pool', '!isFit ||', 'wasLent || !isFit ||', WITHOUT_TICK],
    ['ended-client-kept', ' && isQueryable(connection)', '', frozen('a client that was ended does not become idle')],
  ]),
  ...mutantsOf('src/engines/postgres/connections/application/reuse-rules.ts', [
    ['idle-ignores-min', ' && this.#pool.totalCount > min', '', onTime(1)],
  ]),
  ...mutantsOf('src/engines/postgres/connections/application/connections.ts', [
    [
      'idle-since-first-use',
      'tag.idleSince = ',
      'tag.idleSince ??= ',
      frozen('each use of an idle connection postpones its end'),
    ],
  ]),
]
