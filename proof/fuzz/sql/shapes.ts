/** Checks that caching by shape changes no fact about a statement, on both engines. It needs no server. */
import { isDeepStrictEqual } from 'node:util'
import * as fc from 'fast-check'
import { analyse as analyseMysql } from '../../../src/engines/mysql/statement/analyse.ts'
import { shapeOf as mysqlShapeOf } from '../../../src/engines/mysql/statement/shape.ts'
import type { StatementCache } from '../../../src/engines/postgres/statement/index.ts'
import { analyse } from '../../../src/engines/postgres/statement/text/analyse.ts'
import { holdsForAllValues, shapeOf } from '../../../src/engines/postgres/statement/text/shape.ts'
import type { Finding, Tally } from '../target.ts'

/** Each `?` becomes a value. */
const TEMPLATES = [
  'select current_setting(?)',
  'select current_setting( ? , true), ?',
  'select pg_catalog."current_setting"((?)::text)',
  'select current_setting(setting_name => ?)',
  'select set_config(?, ?, true)',
  'select set_config(?, ?, false)',
  'select app.set_config(?, ?, true)',
  'set time zone ?',
  'set time zone interval ?',
  'set local app.tenant = ?',
  'prepare transaction ?',
  'commit prepared ?',
  'begin read only',
  'copy users to ?',
  'copy (select name similar to ? as stdout from users) to ? (null ?)',
  'copy users to stdout (null ?)',
  'copy users to program ?',
  'select ? from users into outfile ?',
  'select load_file(?)',
  'set autocommit = ?',
  'select ?::date, ? from users where id in (?, ?)',
  'select id::float(?) from users',
  'select app.in(?, ?) from "in (1, 1)"',
  'select ?, app.writes(?), ?',
  'select ? from `t 2`, 2t, t2 where @a2 = ? for update',
  'insert into app.logged values (?, ?), (?, ?)',
]
const CONTENTS = ['', 'app.a', 'app.b', 'work_mem', 'role', 'seed', 'now', ' Today', '+02:00', '日本', '--', '/*', '"', '`', '\\']
const NUMBERS = ['0', '7', '40', '2.5', '.5', '7.', '1e+5', '0x1F', '1_000', '-7', '99999999999', '$1']
const QUOTINGS: readonly ((content: string) => string)[] = [
  content => `'${content}'`,
  content => `E'${content}'`,
  content => `$$${content}$$`,
  content => `$日$${content}'$日$`,
  content => `'${content.slice(0, 2)}'\n'${content.slice(2)}'`,
  content => `U&'${content.replace('o', '!006f')}' uescape '!'`,
  content => `'/* tidemark: primary */${content}'''`,
]
const COMMENTS = [
  "/*traceparent='00-7'*/",
  '/* tidemark: primary */',
  "/*Tidemark : primary, it's new*/",
  '/* tidemark: replica */',
  '/* tidemark: replica, please */',
  '/* /* tidemark: primary */ */',
  '-- tidemark: replica\n',
  "-- it's\n",
  '# tidemark: primary\n',
  '/*!50000 for update */',
]

/** Statements with values and comments that may decide where they run. */
export function withDecidingValues(corpus: readonly string[]): fc.Arbitrary<string> {
  const fromCorpus = corpus.map(text => text.replace(/'[^']*'/g, '?'))
  const template = fc.oneof({ weight: 3, arbitrary: fc.constantFrom(...TEMPLATES) }, fc.constantFrom(...fromCorpus))
  const content = fc.constantFrom(...CONTENTS)
  const value = fc.oneof(
    content.map(each => `'${each}'`),
    fc.tuple(fc.constantFrom(...QUOTINGS), content).map(([quote, each]) => quote(each)),
    fc.constantFrom(...NUMBERS),
  )
  const comments = fc.array(fc.tuple(fc.nat({ max: 6 }), fc.constantFrom(...COMMENTS)), { maxLength: 2 })

  return fc.tuple(template, fc.array(value, { minLength: 1, maxLength: 4 }), comments).map(([text, values, inserted]) => {
    const words = text.split(' ')
    for (const [at, comment] of inserted) words.splice(at, 0, comment)

    let next = 0
    return words.join(' ').replaceAll('?', () => values[next++ % values.length] ?? '')
  })
}

export class ShapeCheck {
  readonly #cache: StatementCache
  readonly #seen: Tally

  constructor(cache: StatementCache, seen: Tally) {
    this.#cache = cache
    this.#seen = seen
  }

  check(text: string): Finding | undefined {
    const finding = this.#checkPostgres(text)
    // MySQL has no arrays. It refuses such a text, in which a comma between two values may seem to separate tables.
    if (finding !== undefined || /\barray\[/.test(text)) return finding
    return differenceOf('MySQL', text, mysqlFacts(text), mysqlFacts(mysqlShapeOf(text)))
  }

  #checkPostgres(text: string): Finding | undefined {
    const cached = this.#cache.get(text).statement
    const own = analyse(text)
    // Only a server can judge a text that does not parse.
    if (own.kind === 'unknown') return undefined

    const shape = shapeOf(text)
    if (shape !== undefined && holdsForAllValues(shape, cached)) this.#seen.count('classified by shape')
    return differenceOf('PostgreSQL', text, own, cached)
  }
}

/** The tokenizer lists whole numbers among the words, and so in reasons, although they name nothing. */
function mysqlFacts(text: string): object {
  const { words, sources, reason, ...facts } = analyseMysql(text, new Set())
  const isName = (word: string) => !/^\d+$/.test(word)
  return { ...facts, reason: reason.replace(/\d+/g, ''), words: words?.filter(isName), sources: sources?.filter(isName) }
}

function differenceOf(engine: string, text: string, own: object, ofShape: object): Finding | undefined {
  if (isDeepStrictEqual(own, ofShape)) return undefined
  const facts = `by itself: ${JSON.stringify(own)}\nby its shape: ${JSON.stringify(ofShape)}`
  return { kind: 'accepted', message: `${text}\nis classified differently for ${engine}\n${facts}` }
}
