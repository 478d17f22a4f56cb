/**
 * Calls PostgreSQL's own parser, which is compiled to WebAssembly.
 *
 * A parse can cost more than the read itself, and grows with the text. So the results are cached by text and by shape.
 */
import { describeError } from '../../../../core/support/describe-error.ts'
import { ConfigurationError } from '../../../../core/support/errors.ts'
import { setTimeout } from '../../../../core/time/timers.ts'
import { loadModule, parseSync, SqlError, scanSync } from './libpg-query.ts'

/** A node of the parse tree, or the fields of one. Keys that begin with a capital letter are node types. */
export type Fields = Readonly<Record<string, unknown>>

/**
 * Loads the parser: about 2 MB of WebAssembly, in about 20 ms. Idempotent. Await it before the first text is parsed.
 * Rejects with `ConfigurationError` if this process cannot run it.
 */
export async function loadParser(): Promise<void> {
  await loadModule().catch((cause: unknown) => {
    throw new ConfigurationError(`the SQL parser could not be loaded (${describeError(cause)}). ${LOAD_ADVICE}`, { cause })
  })
  // V8 compiles the parser at its first use, in about 30 ms. No request should wait for that.
  if (!loaded) parse('SELECT 1')
  loaded = true
}

/** Unless that flag is set, V8 reserves up to 10 GB of address space for each WebAssembly instance. */
const LOAD_ADVICE =
  'It needs WebAssembly, so do not use --jitless. If the address space is limited (ulimit -v), lift the limit or start Node with --disable-wasm-trap-handler'

let loaded = false

/** Whether `loadParser()` has finished. */
export const isParserLoaded = () => loaded

/** Throws `ConfigurationError` unless `loadParser()` has finished. */
export function requireParser(): void {
  if (!loaded) throw new ConfigurationError('The SQL parser is not loaded. Await loadParser() before the first statement.')
}

/**
 * Limits that keep deeply nested SQL from crashing the parser. A text with at most SAFE_CHARACTERS is safe. A longer
 * one is parsed only if it looks free of deep nesting (`isShallow`).
 *
 * A crash is a stack overflow inside the WebAssembly module. The library then starts a new instance. That blocks the process
 * for about 20 ms, and the old instance's memory is freed only in a later turn of the event loop. So after CRASHES_PER_TURN,
 * nothing is parsed until that turn.
 *
 * The shortest text that overflows the stack has 15 kB (`1+1+1+…`).
 */
const SAFE_CHARACTERS = 8 * 1024
const SAFE_DEPTH = 500
const CRASHES_PER_TURN = 5
/** The library's message for a stack overflow. */
const STACK_OVERFLOW = 'stack depth limit exceeded'

let crashes = 0

/** Whether a text can be parsed now. */
export const isParserUsable = (): boolean => crashes < CRASHES_PER_TURN

/** Parses an SQL text. Returns its statements, or the reason why it could not be parsed. Never throws. */
export function parse(text: string): { readonly statements: readonly Fields[] } | { readonly failure: string } {
  if (text === '') return { statements: [] }
  if (!isParserUsable()) return { failure: PAUSED }
  // The module stops at the first NUL, so it would judge only a part of the text.
  if (text.includes('\0')) return { failure: 'it contains a NUL character' }
  if (!isShallow(text)) return { failure: TOO_DEEP }
  try {
    const statements = parseSync(text).stmts ?? []
    return { statements: statements.map(each => withFileName((each.stmt ?? {}) as Fields, text)) }
  } catch (error) {
    return { failure: failureOf(error) }
  }
}

/**
 * The parse tree leaves out an empty file name, so `COPY … TO ''` looks like `COPY … TO STDOUT`. Every export to a file has
 * that name once its values are taken out (`without-values.ts`), and it must write its file on the primary's machine.
 */
function withFileName(statement: Fields, text: string): Fields {
  const copy = statement.CopyStmt as Fields | undefined
  if (copy === undefined || copy.is_from || copy.filename !== undefined || onlyCopiesToClient(text)) return statement
  return { CopyStmt: { ...copy, filename: '' } }
}

/** Whether each TO outside parentheses is followed by STDOUT or its synonym STDIN. */
function onlyCopiesToClient(text: string): boolean {
  const words = tokens(text)?.map(token => token.toLowerCase())
  if (words === undefined) return false

  let depth = 0
  for (const [at, word] of words.entries()) {
    if (word === '(') depth++
    else if (word === ')') depth--
    else if (word === 'to' && depth === 0 && words[at - 1] !== '.' && !/^std(out|in)$/.test(words[at + 1] ?? '')) return false
  }
  return true
}

/**
 * Returns the comments in an SQL text, with their delimiters. `undefined` if the parser cannot split the text into
 * tokens. Never throws.
 */
export function comments(text: string): readonly string[] | undefined {
  return scan(text)
    ?.filter(isComment)
    .map(token => token.text)
}

/** Returns the tokens of SQL or PL/pgSQL as they are written, without comments. `undefined`: as for {@link comments}. */
export function tokens(text: string): readonly string[] | undefined {
  return scan(text)
    ?.filter(token => !isComment(token))
    .map(token => token.text)
}

const isComment = ({ tokenName }: { readonly tokenName: string }) => tokenName === 'C_COMMENT' || tokenName === 'SQL_COMMENT'

function scan(text: string) {
  try {
    return text === '' ? [] : scanSync(text).tokens
  } catch {
    return undefined
  }
}

function failureOf(error: unknown): string {
  if (!(error instanceof SqlError)) return 'the parser failed on it'
  if (error.message !== STACK_OVERFLOW) return `it does not parse: ${error.message}`

  if (crashes++ === 0) setTimeout(() => (crashes = 0), 0)
  return CRASHED
}

/** The `reason` in the `Statement` of a text that has crashed the parser. */
export const CRASHED = 'the parser crashed on it'
export const PAUSED = 'the parser has just crashed several times'
const TOO_DEEP = 'it may be nested too deeply to be parsed'

/** The parser makes a flat list of the parts between these words, as it does with commas. */
const LIST_WORDS = /\b(?:and|or|when)\b/gi

/**
 * Estimates whether a text is free of deep nesting. Nesting shows in two ways: by many open brackets, or by a long
 * part without a comma (`1+1+…`, `not not …`, `union`, `join`). Commas in strings can deceive the estimate, and then
 * the parser crashes.
 */
function isShallow(original: string): boolean {
  if (original.length <= SAFE_CHARACTERS) return true
  const text = original.replace(LIST_WORDS, ',')
  let depth = 0
  let lastComma = 0
  for (let at = 0; at < text.length; at++) {
    const character = text.charCodeAt(at)
    if (character === 0x28 || character === 0x5b) depth++
    else if (character === 0x29 || character === 0x5d) depth--
    else if (character === 0x2c) lastComma = at
    if (depth > SAFE_DEPTH || at - lastComma > SAFE_CHARACTERS) return false
  }
  return true
}
