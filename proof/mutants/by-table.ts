/** The rules of reading by table that the simulator cannot check: it has no schema, and its runs end before a rest begins. */
import { mutantsOf, type SourceMutant } from './mutant.ts'

const onServers = (name: string) => ['test/postgres/guarantees/latest-by-table.long.test.ts', name] as const
const byDefault = (name: string) => ['test/core/by-table.test.ts', name] as const
const afterLock = (name: string) =>
  onServers(`a read does not wait on the replica for a lock that the primary has released ${name}`)
const SCHEMA_CHANGES = [
  'test/postgres/guarantees/by-table-ddl.long.test.ts',
  'on the newest version a read of a table that nobody has changed needs each change of the schema, after which its tables are looked up again',
] as const

export const BY_TABLE_MUTANTS: readonly SourceMutant[] = [
  ...mutantsOf('src/core/latest/log-follower.ts', [
    [
      'marks-outlast-a-rest',
      'if (this.#isOff()) {\n      this.#followed = undefined',
      'if (this.#isOff()) {',
      byDefault('marks from before a rest are not used'),
    ],
  ]),
  ...mutantsOf('src/core/latest/log-budget.ts', [
    [
      'steep-loss-lasts-a-window',
      ' && !isSteepLoss',
      '',
      ['src/core/latest/log-budget.test.ts', 'a steep loss begins the rest early'],
    ],
    [
      'spike-ends-a-rest',
      'Math.min(1, (now - lag.at) / AVERAGED_MS)',
      '1',
      ['src/core/latest/log-budget.test.ts', 'neither a spike of the lag ends a rest, nor a lag that reads wait out'],
    ],
  ]),
  ...mutantsOf('src/core/routing/read-cost.ts', [
    [
      'busy-loop-counts-as-saving',
      'recentLeast(this.#leastMs, durationMs)',
      'durationMs',
      [
        'src/core/routing/read-cost.test.ts',
        "a busy event loop does not inflate what a replica's answer has saved, and a statement that stays slower raises it",
      ],
    ],
  ]),
  ...mutantsOf('src/core/latest/table-fences.ts', [
    [
      'busy-process-gains-without-lag',
      'leastLagMs(this.#context.cluster) > 0 && ',
      '',
      [
        'src/core/latest/table-fences.test.ts',
        'a read that a busy process would not let wait is a gain only if the replica lags',
      ],
    ],
    [
      'tables-change-during-query',
      'return isSame ?',
      'return tables ?',
      [
        'src/core/latest/table-fences.test.ts',
        'a fence is lowered only if the read has the same tables after the answer as before it',
      ],
    ],
  ]),
  ...mutantsOf('src/engines/postgres/connections/internal/log-query.ts', [
    [
      'log-takes-its-own-round-trip',
      'part?.from === from ? part.row : undefined',
      'undefined',
      onServers('the position query brings the log along so a commit costs no further round trip'),
    ],
    [
      'unreadable-log-fails-the-position',
      'breaksConnection(error) ?',
      'error ?',
      onServers('the position query brings the log along and still answers when the right has been taken away'),
    ],
  ]),
  ...mutantsOf('src/engines/postgres/server/wal/table-files.ts', [
    ['catalog-updates-are-ignored', 'isInsert && this.#ignoringInserts', 'this.#ignoringInserts', SCHEMA_CHANGES],
    [
      'compressed-rows-count-for-no-hypertable',
      "'_timescaledb_internal'",
      "'elsewhere'",
      [
        SCHEMA_CHANGES[0],
        "on the newest version a read of a table that nobody has changed needs a change of a hypertable's compressed rows, but not of its other chunks",
      ],
    ],
  ]),
  ...mutantsOf('src/engines/postgres/connections/internal/table-log.ts', [
    [
      'ddl-in-savepoint-is-overlooked',
      'suspects = [transaction, ...subtransactions]',
      'suspects = [transaction]',
      SCHEMA_CHANGES,
    ],
    [
      'locks-mark-no-table',
      "kind === 'lock') {",
      "kind === 'lock') {\n      return []",
      afterLock('after a commit without changes'),
    ],
    ['rollback-hides-lock', "lockers.length > 0 ? 'commit' : kind", 'kind', afterLock('after a rollback')],
  ]),
  ...mutantsOf('src/engines/postgres/statement/verdict/table-scopes.ts', [
    [
      'plans-ignore-new-indexes',
      ' || statement.showsIndexes',
      '',
      onServers('a commit counts for the tables that it has changed, and for no other a plan needs a new index'),
    ],
  ]),
  ...mutantsOf('src/engines/postgres/server/wal/transaction-snapshot.ts', [
    [
      'running-transactions-never-end',
      '[...before.running, ...passed]',
      'passed',
      onServers(
        'a commit counts for the tables that it has changed, and for no other an asynchronous commit counts for all tables only until it is on disk',
      ),
    ],
  ]),
  ...mutantsOf('src/engines/postgres/statement/catalog-classifier.ts', [
    [
      'tables-outlast-logged-ddl',
      '    this.#tablesDoubtedAt = this.#options.clock.now()\n',
      '',
      [
        'src/engines/postgres/statement/watch/catalog-watch.test.ts',
        'after the log has shown DDL, statements have no tables until a later check, and nothing else changes',
      ],
    ],
  ]),
]
