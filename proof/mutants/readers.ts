/** The rules of the adapters' option `readers`. */
import { mutantsOf, type SourceMutant } from './mutant.ts'

const rule = (name: string) => ['test/orm/readers/readers.long.test.ts', `readers, on PostgreSQL with ${name}`] as const
const refusal = (orm: string) =>
  rule(`${orm} a reader is refused by name if its reads would change on another replica, and all keep their pools`)
const SEVERAL = rule('TypeORM each of several readers supplies a replica, its pool size and its hooks')
const ENUMS = rule('one ORM Sequelize parses arrays of enums that are created after attach(), on every server')
const SILENT_PRIMARY = rule("one ORM Sequelize's first read gets its types from a replica while the primary is silent")

export const READERS_MUTANTS: readonly SourceMutant[] = [
  ...mutantsOf('src/orm/knex/extend-client.ts', [
    [
      'stream-needs-pool',
      ' || this.pool === undefined ?',
      ' ?',
      rule('Knex a reader can close right after a stream was left early'),
    ],
  ]),
  ...mutantsOf('src/orm/attach/attachment.ts', [
    [
      'reader-writes',
      "return this.#engine.checkOut(this.#poolOf('replica'))",
      'return this.#engine.checkOut(db.eventual.pool)',
      refusal('Sequelize'),
    ],
    [
      'reader-writes-without-client',
      "this.isReader ? this.#poolOf('replica') : this.db.pool",
      'this.db.eventual.pool',
      refusal('Knex'),
    ],
  ]),
  ...mutantsOf('src/orm/attach/readers/readers.ts', [
    ['reader-with-other-database', 'if (refusal !== undefined) throw refusal', '', refusal('Knex')],
    ['reader-gets-first-hooks', 'return named ?? this.#firstReader', 'return this.#firstReader', SEVERAL],
    ['primary-gets-readers-hooks', "if (sideOfNode(node) === 'primary') return this.#writer", '', SEVERAL],
  ]),
  ...mutantsOf('src/orm/sequelize/type-ids.ts', [
    ['type-ids-only-from-attach', 'serversForTypes(attachment.nodes)', 'serversForTypes([])', ENUMS],
    ['type-ids-only-from-primary', 'const node of nodes', 'const node of nodes.slice(0, 1)', SILENT_PRIMARY],
    ['type-ids-not-shared', '{ oidParserMap } of managers', '{ oidParserMap } of [manager]', ENUMS],
  ]),
  ...mutantsOf('src/orm/attach/open-attachments.ts', [
    ['reader-with-other-hook', 'await lifecycle.compareConnections()', '', refusal('Knex')],
  ]),
  ...mutantsOf('src/orm/attach/lifecycle.ts', [
    [
      'first-instance-closes-database',
      'if (!this.#isOpenBeside(member)) await this.db.close()',
      'if (member) await this.db.close()',
      rule('Knex when the writer closes first, the other goes on, and closes the database'),
    ],
    [
      'reconnect-ends-other-instance',
      'isChanged && (this.#isClosed || !this.#isOpenBeside(member))',
      'isChanged',
      rule("TypeORM an instance reconnects without ending the other's transaction"),
    ],
  ]),
]
