/**
 * What an SQL text means for the proxy itself: which texts it can answer, and which statements a text has. What each
 * statement reads, writes and sets is for the classifier to decide (`engines/postgres/statement`).
 */
import { LRUCache } from 'lru-cache'
import { STATEMENT_CACHE_DEFAULTS } from '../../engines/postgres/statement/index.ts'
import { MAX_SHORTENED } from '../../engines/postgres/statement/text/long-text.ts'
import { withoutStandardValues } from '../../engines/postgres/without-values.ts'
import { skim } from '../../engines/sql/statement/skim.ts'
import { COMMIT_WAIT, GUARANTEE, GUARANTEES, isOwnShow, type Misuse, type OwnShow, SETTABLE, TOKEN } from './own-settings.ts'

/** Shared by all texts that differ only in their values. */
export class Shape {
  /** For the classifier. `undefined`: the text is not understood. */
  text: string | undefined
  /** If the proxy can answer the text itself: the tag of the answer. `EMPTY`: the text has no statement. */
  tag: 'BEGIN' | 'START TRANSACTION' | 'COMMIT' | 'ROLLBACK' | 'SHOW' | 'SET' | 'RESET' | 'DEALLOCATE' | 'EMPTY' | undefined
  /** The proxy's own setting, if the text is only a SHOW of it. */
  shows: OwnShow | undefined
  /** Its statements, for the classifier. Those that only control the transaction or release something are left out. */
  readonly statements: string[] = []
  /** Whether one of those that are left out pins a transaction to the primary, or ends it. */
  pins = false
  /** Whether it is held like a write, whatever the classifier says: LISTEN, NOTIFY, LOCK, COMMIT PREPARED. */
  writes = false
  /** Whether it may commit a transaction block. */
  commits = false
  /** Whether it has statements that take no snapshot, such as SHOW, or that undo settings, such as ROLLBACK TO. */
  controls = false
  /** Whether it may return rows. */
  hasRows = false
  /** Whether it may use the seed of `random()`. */
  usesRandom = false
  /** What its last statement takes back. */
  resets: 'settings' | 'all' | undefined
  /** Whether it has DISCARD, which may change settings. */
  discards = false
  /** Whether it asks which server this is. Health checks must find a primary. */
  identifiesServer = false
  /** Whether it may end statements that the protocol has prepared. */
  endsPrepared = false
  /** Whether it may have PREPARE or EXECUTE. */
  namesPrepared = false
  /** Whether it may list the session's prepared statements. */
  listsPrepared = false
  /** The names behind DEALLOCATE, in their order. */
  readonly deallocates: string[] = []
  /** What it does last with `tidemark.token`. */
  token: 'set' | 'reset' | undefined
  /** Set if the proxy refuses what the text does with one of its own settings. */
  misuses: Misuse | undefined
  /** For a read that is too long to parse: how it is listed among the reads on the primary. */
  longRead: string | undefined
  /** For a BEGIN or SET TRANSACTION that has a {@link tag}: its modes in lower case, each behind a space. */
  modes: string | undefined

  /** Whether the text only shows or makes a setting that the proxy keeps, and no server. */
  get isOwn(): boolean {
    return this.tag !== undefined && (this.shows ?? this.token) !== undefined
  }
}

export const UNKNOWN: Shape = Object.assign(new Shape(), { pins: true, writes: true, commits: true, hasRows: true })

/** It is treated like any unknown text, but counted if it looks like a read. */
function tooLong(text: string, longRead: string): Shape {
  return skim(text) === 'read' ? Object.assign(new Shape(), UNKNOWN, { longRead }) : UNKNOWN
}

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
  if (text.length > MAX_SHORTENED) return tooLong(text, '(a text of more than 1 MB)')
  if (text.includes('\\') && parameters.get('standard_conforming_strings') !== 'on') return UNKNOWN

  let bare = withoutStandardValues(text)
  if (bare !== undefined && bare.length > maxCharacters && skim(bare) === 'read') bare = withoutStandardValues(text, true)
  if (bare === undefined) return UNKNOWN
  if (bare.length > maxCharacters) return tooLong(bare, bare)

  if (NOT_ASCII.test(text)) {
    const encoding = parameters.get('client_encoding') ?? ''
    if (CLIENT_ONLY.test(encoding) || (encoding !== 'UTF8' && NOT_ASCII.test(bare))) return UNKNOWN
    bare = Buffer.from(bare, 'latin1').toString()
  }

  let shape = shapes.get(bare)
  if (shape === undefined) {
    // A copy, since a part of a string keeps all of it in memory, with its values.
    shape = read(Buffer.from(bare).toString())
    // PDO numbers its statements. Their names would push all other texts out.
    if (shape.tag !== 'DEALLOCATE') shapes.set(shape.text!, shape)
  }

  return shape
}

const COMMENT = /"[^"]*"|\/\*.*?\*\//g
const LEXEME = /([ \t-\r]*)((?:"[^"]*")+|'[^']*'|[\w$\P{ASCII}]+|[^ \t-\r])/guy
const OF_SERVER = /^(pg_is_in_recovery|pg_postmaster_start_time|pg_last_(wal|xact)_(receive|replay)_\w+)$/
const MODE = '( ,)? (isolation level read (un)?committed|read (only|write)|(not )?deferrable)'
const WITH_MODES = new RegExp(
  `^(begin( work| transaction)?|start transaction|set( local| session)? transaction(?= ))(?! ,)(?<modes>(${MODE})*)$`,
)
/** These run no code of the application and take no lock. */
const MOVABLE = /^(savepoint|release|deallocate|(rollback( work| transaction)? to))\b/
/** These leave nothing in the session. */
const PINNING = /^(begin|start|commit|end|rollback|abort|prepare transaction|discard|close|unlisten|lock|notify)\b/
const WRITING = /^(lock|listen|notify|prepare transaction|(commit|rollback) prepared)\b/

/** A word, a name without its quotes, a string with its quotes, or a sign. */
interface Lexeme {
  readonly word: string
  readonly raw: string
  /** What stands before it. */
  readonly space: string
}

function read(text: string): Shape {
  const shape = new Shape()
  shape.text = text
  const parts: Lexeme[][] = [[]]
  for (const [, space = '', raw = ''] of text.replace(COMMENT, all => (all[0] === '"' ? all : ' ')).matchAll(LEXEME)) {
    const word = raw.startsWith('"') ? raw.slice(1, -1).replaceAll('""', '"') : raw.replace(/[A-Z]+/g, it => it.toLowerCase())
    if (raw === ';') parts.push([])
    else parts.at(-1)!.push({ word, raw, space })
  }

  const statements = parts.filter(each => each.length > 0)
  const sentences = statements.map(sentenceOf)
  for (const [at, each] of statements.entries()) readStatement(shape, each, sentences[at]!)
  // The tokens are cut out of the text, so no other statement may have strings. A pooler sends several SETs at once.
  if (shape.token === 'set' && !sentences.every(each => /^(re)?set /.test(each))) shape.misuses = TOKEN
  if (statements.length > 1) return shape

  const [sentence] = sentences
  const shown = /^show (\S+)$/.exec(sentence ?? '')?.[1]
  shape.shows = isOwnShow(shown) ? shown : undefined
  // With a hint, BEGIN keeps its whole transaction on the primary.
  if (/tidemark ?: ?primary/i.test(text) && shape.token === undefined) return shape

  // The sentence of a SET has lost its quotes, and a word in quotes is no keyword.
  if (statements[0]?.every(({ raw }) => raw[0] !== '"')) shape.modes = WITH_MODES.exec(sentence!)?.groups?.modes
  shape.tag = tagOf(sentence, shape)
  return shape
}

/** The statement in lower case, with one space between its words, and with names such as `"a".b` as one word. */
function sentenceOf(lexemes: readonly Lexeme[]): string {
  const sentence = lexemes.map(({ raw }) => raw.toLowerCase()).join(' ')
  return /^(set|reset|show) /.test(sentence) ? sentence.replace(/ \. |"/g, sign => (sign === '"' ? '' : '.')) : sentence
}

function tagOf(sentence: string | undefined, { shows, token, resets, misuses, modes }: Shape): Shape['tag'] {
  if (sentence === undefined) return 'EMPTY'
  if (modes !== undefined)
    return sentence.startsWith('begin') ? 'BEGIN' : sentence.startsWith('set') ? 'SET' : 'START TRANSACTION'
  if (/^(commit|end)( work| transaction)?$/.test(sentence)) return 'COMMIT'
  if (/^(rollback|abort)( work| transaction)?$/.test(sentence)) return 'ROLLBACK'
  if (/^deallocate (prepare )?(?!all$)([a-z_]\w*|"[^"]+")$/.test(sentence)) return 'DEALLOCATE'
  if (token !== undefined && (resets ?? misuses) === undefined) return sentence.startsWith('set') ? 'SET' : 'RESET'
  return shows !== undefined && shows !== GUARANTEE ? 'SHOW' : undefined
}

function readStatement(shape: Shape, lexemes: readonly Lexeme[], sentence: string): void {
  const words = lexemes.map(({ word }) => word)
  const [head = ''] = words
  const isAll = lexemes.at(-1)!.raw.toLowerCase() === 'all'
  if (head === 'deallocate' && !isAll) shape.deallocates.push(Buffer.from(words.at(-1)!).toString('latin1'))
  shape.resets = sentence === 'discard all' ? 'all' : sentence === 'reset all' ? 'settings' : undefined
  shape.discards ||= head === 'discard'
  shape.endsPrepared ||= head === 'discard' || head === 'deallocate'
  shape.namesPrepared ||= /^prepare (?!transaction ')/.test(sentence) || words.includes('execute')
  shape.listsPrepared ||= words.some(word => word.startsWith('pg_prepared_statement'))
  // Beside rows, the address tells who has served them.
  shape.identifiesServer ||= words.some(
    word => OF_SERVER.test(word) || (word.startsWith('inet_server_') && !words.includes('from')),
  )
  shape.usesRandom ||= words.some(word => /^(random\w*|array_(shuffle|sample))$/.test(word))
  shape.commits ||= /^(commit|end|prepare transaction)\b/.test(sentence)
  shape.writes ||= WRITING.test(sentence)
  shape.controls ||= head === 'show' || head === 'set' || MOVABLE.test(sentence)
  if (readOwnSetting(shape, sentence) || MOVABLE.test(sentence)) return

  if (PINNING.test(sentence)) shape.pins = true
  else shape.statements.push(lexemes.map(({ raw, space }) => space + raw).join(''))
  shape.hasRows ||= head !== 'set' && head !== 'reset'
}

const STRING = "(e )?''"
const SET_TOKEN = new RegExp(`^set (session )?tidemark\\.token (=|to) (none|${STRING}( , ${STRING})*)$`)

/** Returns whether the statement only concerns `tidemark.token`, which no server needs. */
function readOwnSetting(shape: Shape, sentence: string): boolean {
  const [, name, value = ''] = /^set (?:session |local )?(tidemark\.\S+) (?:=|to) '?([^']*)/.exec(sentence) ?? []
  if (name !== undefined && !SETTABLE.includes(name)) shape.misuses = 'name'
  if (name === GUARANTEE && ![...GUARANTEES, 'default'].includes(value)) shape.misuses = GUARANTEE
  // A number has lost its value here.
  if (name === COMMIT_WAIT && !/^(on|off|true|false|yes|no|[01]|default)$/.test(value)) shape.misuses = COMMIT_WAIT
  const isReset = /^(reset tidemark\.token|set (session )?tidemark\.token (=|to) default)$/.test(sentence)
  if (isReset || shape.resets !== undefined) shape.token = 'reset'
  if (SET_TOKEN.test(sentence)) shape.token = 'set'
  else if (!isReset && /^set (session |local )?tidemark\.token |set_config"? \( 'tidemark\.token'/.test(sentence))
    shape.misuses = TOKEN
  return isReset || SET_TOKEN.test(sentence)
}
