/**
 * What an SQL text does to its client's session. Whether it may run on a replica is the classifier's question
 * (`engines/postgres/statement`). That one cannot tell a SET from a function that may set anything.
 */
import { LRUCache } from 'lru-cache'
import { STATEMENT_CACHE_DEFAULTS } from '../../engines/postgres/statement/index.js'
import { withoutValues } from '../../engines/postgres/without-values.js'

export const GUARANTEE = 'tidemark.guarantee'
export const GUARANTEES: readonly string[] = ['latest', 'eventual']
export const LAST = 'tidemark.last'

/** Shared by all texts that differ only in their values. */
export class Shape {
  /** For the classifier. `undefined`: the text is not understood. */
  text: string | undefined
  /** If the proxy can answer the text itself: the tag of the answer. */
  tag: 'BEGIN' | 'START TRANSACTION' | 'COMMIT' | 'ROLLBACK' | 'DEALLOCATE' | 'SHOW' | undefined
  /** The statements that may run code of the application. The catalog tells whether they do. */
  readonly suspects: string[] = []
  /** The names with a dot that it sets. `pg_settings` does not list such settings. */
  readonly names: string[] = []
  /** Whether it changes a setting beyond its transaction. */
  sets = false
  /** Whether it may leave state that the proxy cannot ask for. */
  hides = false
  /** Whether it may show such state, even without code of the application. */
  showsHidden = false
  /** Whether it leaves something that cannot be made again on another server, such as LISTEN or a cursor. */
  holds = false
  /** What its last statement takes back. */
  resets: 'settings' | 'all' | undefined
  /** Whether it depends on when its transaction began, or changes that transaction. */
  needsTransaction = false
  /** Whether it asks which server this is. Health checks must find a primary. */
  asksForServer = false
  /** Whether it may name or list statements that the protocol has prepared. */
  usesPrepared = false
  /** Whether it may end such statements. */
  endsPrepared = false
  /** The names behind DEALLOCATE, in their order. */
  readonly deallocates: string[] = []
  /** Whether it gives `tidemark.guarantee` a value that does not exist. */
  isBadGuarantee = false
  /** Whether it is only a SHOW of that setting. */
  showsGuarantee = false
}

export const UNKNOWN: Shape = Object.assign(new Shape(), { hides: true })

/** Longer texts are not read at all. */
const MAX_BYTES = 1024 * 1024
const { maxStatements, maxTotalCharacters, maxCharacters } = STATEMENT_CACHE_DEFAULTS
const shapes = new LRUCache<string, Shape>({
  max: maxStatements,
  maxSize: maxTotalCharacters,
  sizeCalculation: (_, text) => text.length + 1,
})

const NOT_ASCII = /[\x80-\xff]/
/** In these encodings a byte of a character may look like a backslash or a letter. */
const CLIENT_ONLY = /^(SJIS|SHIFT_JIS_2004|BIG5|GBK|UHC|GB18030|JOHAB)$/

/** `text` has one byte in each character. `parameters` are those that the server has reported to the client. */
export function shapeOf(text: string, parameters: ReadonlyMap<string, string>): Shape {
  if (text.length > MAX_BYTES) return UNKNOWN
  if (text.includes('\\') && parameters.get('standard_conforming_strings') !== 'on') return UNKNOWN
  let bare = withoutValues(text)
  if (bare === undefined || bare.length > maxCharacters) return UNKNOWN
  if (NOT_ASCII.test(text)) {
    const encoding = parameters.get('client_encoding') ?? ''
    if (CLIENT_ONLY.test(encoding) || (encoding !== 'UTF8' && NOT_ASCII.test(bare))) return UNKNOWN
    bare = Buffer.from(bare, 'latin1').toString()
  }
  let shape = shapes.get(bare)
  if (shape === undefined) {
    // A copy, since a part of a string keeps all of it in memory, with its values.
    shape = read(Buffer.from(bare).toString())
    shapes.set(shape.text!, shape)
  }
  return shape
}

const COMMENT = /"[^"]*"|\/\*.*?\*\//g
const TOKEN = /([ \t-\r]*)((?:"[^"]*")+|'[^']*'|[\w$\P{ASCII}]+|[^ \t-\r])/guy
const CUSTOM_NAME = /^[a-z_][\w$]*(\.[a-z_][\w$]*)+$/
const TIMED = /^('now'|now|age|transaction_timestamp|current_(date|time|timestamp)|localtime(stamp)?|set_config)$/
const OF_SERVER = /^(pg_is_in_recovery|pg_postmaster_start_time|pg_last_(wal|xact)_(receive|replay)_\w+)$/
const MODE = '( ,)? (isolation level read (un)?committed|read (only|write)|(not )?deferrable)'
const BEGIN = new RegExp(`^(begin( work| transaction)?|start transaction)(?! ,)(${MODE})*$`)
/** These statements run no code of the application, and leave nothing but what {@link readStatement} notes. */
const PLAIN =
  /^(set|reset|show|begin|start|commit|end|rollback|abort|savepoint|release|deallocate|discard|prepare|close|lock|(un)?listen|notify)$/

/** A word, a name without its quotes, a string with its quotes, or a sign. */
interface Token {
  readonly word: string
  readonly raw: string
  /** What stands before it. */
  readonly space: string
}

function read(text: string): Shape {
  const shape = new Shape()
  shape.text = text
  const statements: Token[][] = [[]]
  for (const [, space = '', raw = ''] of text.replace(COMMENT, all => (all[0] === '"' ? all : ' ')).matchAll(TOKEN)) {
    const word = raw.startsWith('"') ? raw.slice(1, -1).replaceAll('""', '"') : raw.replace(/[A-Z]+/g, it => it.toLowerCase())
    if (raw === ';') statements.push([])
    else statements.at(-1)!.push({ word, raw, space })
  }
  const [first, ...others] = statements.filter(each => each.length > 0)
  if (first === undefined) return shape
  for (const each of [first, ...others]) readStatement(shape, each)
  if (others.length > 0) return shape
  const words = first.map(({ raw }) => raw.toLowerCase()).join(' ')
  shape.showsGuarantee = shows(words, GUARANTEE)
  // With a hint, BEGIN keeps its whole transaction on the primary.
  if (!/tidemark ?: ?primary/i.test(text)) shape.tag = tagOf(words, shape)
  return shape
}

const shows = (words: string, name: string) => words.replace(/ \. |"/g, sign => (sign === '"' ? '' : '.')) === `show ${name}`

function tagOf(words: string, { deallocates }: Shape): Shape['tag'] {
  if (BEGIN.test(words)) return words.startsWith('begin') ? 'BEGIN' : 'START TRANSACTION'
  if (/^(commit|end)( work| transaction)?$/.test(words)) return 'COMMIT'
  if (/^(rollback|abort)( work| transaction)?$/.test(words)) return 'ROLLBACK'
  if (/^deallocate( prepare)? \S+$/.test(words) && deallocates.length === 1) return 'DEALLOCATE'
  return shows(words, LAST) ? 'SHOW' : undefined
}

function readStatement(shape: Shape, tokens: readonly Token[]): void {
  const words = tokens.map(({ word }) => word)
  const [head = '', second] = words
  const isAll = tokens.at(-1)!.raw.toLowerCase() === 'all'
  if (head === 'set' || head === 'reset') readSet(shape, words)
  if (head === 'deallocate' && !isAll) shape.deallocates.push(Buffer.from(words.at(-1)!).toString('latin1'))
  shape.resets = !isAll ? undefined : head === 'discard' ? 'all' : head === 'reset' ? 'settings' : undefined
  shape.sets ||= head === 'discard'
  shape.endsPrepared ||= head === 'discard' || head === 'deallocate'
  shape.holds ||= head === 'listen' || (head === 'prepare' && second !== 'transaction')
  shape.usesPrepared ||= words.includes('execute') || head === 'prepare' || words.includes('pg_prepared_statements')
  shape.needsTransaction ||= words.some(word => TIMED.test(word))
  // Beside rows, the address tells who has served them.
  shape.asksForServer ||= words.some(word => OF_SERVER.test(word) || (word.startsWith('inet_server_') && !words.includes('from')))
  shape.showsHidden ||= words.some(word => /^(current_setting|random\w*|array_(shuffle|sample))$/.test(word))
  if (PLAIN.test(head)) return
  // The classifier would take these calls for unknown state. It is to judge only the rest, so it sees a harmless function.
  const rest = tokens.map(({ word, raw, space }, at) => {
    if (word === 'pg_advisory_unlock_all') return `${space}version`
    return space + (word === 'set_config' && readSetConfig(shape, words.slice(at + 1)) ? 'concat' : raw)
  })
  shape.suspects.push(rest.join(''))
}

function readSet(shape: Shape, [, ...words]: readonly string[]): void {
  const [first = ''] = words
  const hasScope = /^(local|session)$/.test(first) && words[1] !== '.'
  shape.sets ||= words[1] === '.' || !/^(local|transaction|constraints)$/.test(first)
  const rest = words.slice(Number(hasScope))
  let length = 1
  while (rest[length] === '.') length += 2
  const name = rest.slice(0, length).join('').toLowerCase()
  if (!noteName(shape, name)) shape.hides = true
  const value = rest[length + 1]?.replaceAll("'", '').toLowerCase()
  shape.isBadGuarantee ||= name === GUARANTEE && value !== undefined && ![...GUARANTEES, 'default', 'current'].includes(value)
}

/** `words` follow the function's name. Returns whether the text tells which setting is changed. */
function readSetConfig(shape: Shape, words: readonly string[]): boolean {
  const [open, name = '', comma] = words
  if (open !== '(' || comma !== ',' || !/^'.+'$/.test(name)) return false
  let depth = 0
  const end = words.findIndex(word => {
    depth += Number(word === '(') - Number(word === ')')
    return depth === 0
  })
  shape.sets ||= words[end - 1] !== 'true' || words[end - 2] !== ','
  return noteName(shape, name.slice(1, -1))
}

/** Returns whether the proxy can ask for this setting. */
function noteName(shape: Shape, name: string): boolean {
  if (CUSTOM_NAME.test(name)) shape.names.push(name)
  return CUSTOM_NAME.test(name) || (/^\w+$/.test(name) && name !== 'seed' && name !== 'u')
}
