/** Streams of PostgreSQL's protocol: well-formed messages, and the ways to damage them. */
import * as fc from 'fast-check'
import * as wire from '../../src/proxy/wire/index.ts'

const STATEMENTS = [
  'select 1',
  'select id from items order by id',
  'select id from items where id = $1',
  'select 1 / (id - 2) from items order by id',
  'select 1; select 2',
  'select * from nowhere',
  'selec',
  '',
  'update items set id = id where id = 0',
  'begin',
  'commit',
  'rollback',
  "set application_name = 'fuzz'",
  'show application_name',
  'deallocate a',
  'deallocate all',
  'discard all',
  'copy items to stdout',
]

const [COPY_DONE, COPY_FAIL] = [wire.message(wire.FRONT.copyDone), wire.message(wire.FRONT.copyFail, '\0')]

const text = fc.constantFrom(...STATEMENTS)
const name = fc.constantFrom('', '', 'a', 'b')
const kind = fc.constantFrom<'S' | 'P'>('S', 'P')
const latin1 = (bytes: Uint8Array) => Buffer.from(bytes).toString('latin1')
const run = (statement: string) => [wire.bind('', statement), wire.execute(''), wire.SYNC]

/** One message, or one whole request. As a string, so that a failure can be printed. */
export const wellFormed: fc.Arbitrary<string> = fc
  .oneof(
    { weight: 4, arbitrary: text.map(each => [wire.query(each)]) },
    { weight: 3, arbitrary: fc.tuple(name, text).map(([statement, each]) => [wire.parse(statement, each), ...run(statement)]) },
    { weight: 2, arbitrary: name.map(run) },
    // Always with its end: any other request within COPY makes the server reset the connection, and answers get lost.
    fc.constantFrom(COPY_DONE, COPY_FAIL).map(end => [wire.query('copy items from stdin'), end]),
    fc.tuple(name, text).map(each => [wire.parse(...each)]),
    fc
      .tuple(name, name, fc.constantFrom([], ['1'], [null]))
      .map(([portal, statement, values]) => [wire.bind(portal, statement, [...values])]),
    fc.tuple(name, fc.nat(2)).map(([portal, rows]) => [wire.message(wire.FRONT.execute, `${portal}\0`, wire.int32(rows))]),
    fc.tuple(kind, name).map(each => [wire.message(wire.FRONT.describe, `${each.join('')}\0`)]),
    fc.tuple(kind, name).map(each => [wire.close(...each)]),
    fc.constantFrom(wire.SYNC, wire.FLUSH, COPY_DONE, COPY_FAIL).map(each => [each]),
  )
  .map(messages => latin1(Buffer.concat(messages)))

export const openings: fc.Arbitrary<string> = fc
  .oneof(
    fc.constantFrom(wire.SSL_REQUEST, wire.cancelRequest(Buffer.alloc(8))),
    fc.constantFrom(0x20000, 0x30000, 0x30002, 0x3270f).map(version =>
      wire.startupMessage(
        [
          ['user', 'app'],
          ['_pq_.x', ''],
        ],
        version,
      ),
    ),
  )
  .map(latin1)

export const passwordMessages: fc.Arbitrary<string> = fc
  .constantFrom(
    `SCRAM-SHA-256\0${wire.int32(11)}n,,n=,r=abc`,
    `SCRAM-SHA-256\0${wire.int32(-1)}`,
    `c=biws,r=abc,p=${'A'.repeat(43)}=`,
    '\0',
  )
  .map(body => latin1(wire.message(wire.FRONT.password, body)))

const edit = fc.tuple(
  fc.nat(),
  fc.nat(4),
  fc.oneof(fc.uint8Array({ maxLength: 4 }).map(latin1), fc.constantFrom(0, 3, 4, 5, -1, 10_001, 2 ** 31 - 1).map(wire.int32)),
)

/** The parts in a row, with up to three places replaced. */
export function damaged(parts: fc.Arbitrary<string[]>): fc.Arbitrary<string> {
  return fc.tuple(parts, fc.array(edit, { maxLength: 3 })).map(([all, edits]) =>
    edits.reduce((stream, [place, removed, added]) => {
      const at = place % (stream.length + 1)
      return stream.slice(0, at) + added + stream.slice(at + removed)
    }, all.join('')),
  )
}
