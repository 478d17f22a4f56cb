/** What a read depends on besides replicated rows. Each mutant lets a replica give its own answer. */
import { mutantsOf, type SourceMutant } from './mutant.ts'

const CATALOG = [
  'test/postgres/statements/catalog-sameness.long.test.ts',
  'each function and system view that a replica may serve has the answer of the primary',
] as const
const same = (name: string) => ['test/postgres/statements/same-as-primary.long.test.ts', name] as const
const otherVersion = (way: string) => same(`a replica with another version of a function leaves the read to the primary ${way}`)
const now = (name: string) => same(`now() in a read-only transaction ${name}`)
const CURSOR = now('is not later than its reads, and such a transaction runs on the primary from then on')
const TIME_VALUE = same("a parameter 'now' needs a replica with the primary's clock")
const ESTIMATES = [
  'src/engines/postgres/statement/catalog/standby.long.test.ts',
  'a catalog takes a function for an estimate only if it reads no statistics',
] as const
const FIRST_LIST = [
  'test/mysql/differing-replica.long.test.ts',
  'a replica that differs, on MariaDB until the first list of views has arrived, the primary serves what may be a view',
] as const
const VIEWS = [
  'test/mysql/catalog-sameness.long.test.ts',
  'what a view depends on, on MariaDB a view of locks is read from the primary, also behind another view or a function',
] as const

export const DEPENDENCY_MUTANTS: readonly SourceMutant[] = [
  ...mutantsOf('src/engines/postgres/statement/verdict/verdict.ts', [
    ['code-hides-local-state', '(name === undefined)', '(true)', CATALOG],
    ['snapshot-shows-local-state', 'isApproximate: localName === undefined', 'isApproximate: true', ESTIMATES],
  ]),
  ...mutantsOf('src/engines/postgres/send/statements.ts', [
    ['read-ignores-function-version', '? classified.versionCheck :', '? undefined :', otherVersion('a single read')],
  ]),
  ...mutantsOf('src/engines/postgres/pool/held-connection.ts', [
    ['transaction-ignores-function-version', 'versionCheck === undefined ||', 'true ||', otherVersion('a transaction')],
  ]),
  ...mutantsOf('src/proxy/client/route/replica-answer.ts', [
    ['proxy-ignores-function-version', 'this.#reader.versionChecks !== undefined', 'false', otherVersion('the proxy')],
  ]),
  ...mutantsOf('src/engines/sql/pool/transactions/start-time.ts', [
    [
      'first-read-takes-time-of-replica',
      'return usesStartTime(classified) ||',
      'return',
      now('stays the same when the replica falls behind: as its first read'),
    ],
    ['cursor-time-comes-after-reads', ' && !onlyAsksTime(classified)', '', CURSOR],
    ['first-read-is-forgotten', 'firstReadsBeforeTime.add(this.#firstRead)', '', CURSOR],
  ]),
  ...mutantsOf('src/engines/sql/send/pending-statement.ts', [
    ['time-value-ignores-clock', ' || statements.hasTimeValue(input, values)', '', TIME_VALUE],
  ]),
  ...mutantsOf('src/proxy/client/route/replica-read.ts', [
    ['proxy-time-value-ignores-clock', ' || bindsTimeValue(step)', '', TIME_VALUE],
  ]),
  ...mutantsOf('src/engines/mysql/send/view-reads.ts', [
    ['unlisted-view-is-a-table', 'classified.standby && this.#awaitsFirstList', 'false', FIRST_LIST],
  ]),
  ...mutantsOf('src/engines/mysql/statement/definitions.ts', [
    ['view-hides-nested-code', 'reached.add(used)', 'void used', VIEWS],
  ]),
]
