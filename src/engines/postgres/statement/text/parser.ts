/**
 * Calls PostgreSQL's own parser, which is compiled to WebAssembly. Protects the process against two weaknesses of
 * that module: deeply nested SQL crashes it, and after some crashes it does not work any more.
 *
 * A parse can cost more than the read itself, and grows with the text. So the results are cached by text and by shape.
 */
import { describeError } from '../../../../core/support/describe-error.js'
import { ConfigurationError } from '../../../../core/support/errors.js'
import { loadModule, parseSync, SqlError, scanSync } from './libpg-query.js'
import { withoutOptimizer } from './without-optimizer.js'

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
  if (!loaded) withoutOptimizer(() => parse('SELECT 1'))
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
 * A crash is a stack overflow inside the WebAssembly module. Each crash uses up a part of its stack for good.
 * Measured: after 30 crashes it is unusable. So after each crash Tidemark loads a new copy of the module, in about 10
 * ms. Until then the old copy may crash a few more times (TOLERATED_CRASHES).
 *
 * The shortest text that overflows the stack has 15 kB (`1+1+1+…`).
 */
const SAFE_CHARACTERS = 8 * 1024
const SAFE_DEPTH = 500
const TOLERATED_CRASHES = 5
/** The names of the errors for a stack overflow and for a trap in WebAssembly. */
const CRASH = /^(RangeError|RuntimeError)$/

let crashes = 0
let replacement: Promise<void> | undefined

/** Whether a text can be parsed now. False after too many crashes, until a new copy of the parser is loaded. */
export const isParserUsable = () => crashes <= TOLERATED_CRASHES

/**
 * Resolves when a new copy of the parser has replaced the crashed one. Rejects if no copy could be loaded.
 * `undefined`: the parser has not crashed since the last replacement.
 */
export const parserReplacement = () => replacement

/** Replaces the parser after a crash: `loadModule` loads a new copy. The old copy serves until then. */
async function replaceParser(): Promise<void> {
  await loadModule()
  crashes = 0
  replacement = undefined
}

/** Parses an SQL text. Returns its statements, or the reason why it could not be parsed. Never throws. */
export function parse(text: string): { readonly statements: readonly Fields[] } | { readonly failure: string } {
  if (text === '') return { statements: [] }
  if (!isParserUsable()) return { failure: 'the parser has crashed too often and is being replaced' }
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
  } catch (error) {
    failureOf(error)
    return undefined
  }
}

function failureOf(error: unknown): string {
  if (error instanceof SqlError) return `it does not parse: ${error.message}`
  if (!(error instanceof Error && CRASH.test(error.name))) return 'the parser failed on it'
  crashes++
  replacement ??= replaceParser()
  // Callers of `parserReplacement()` get the error. Without one it must not become an unhandled rejection.
  replacement.catch(() => {})
  return CRASHED
}

/** The `reason` in the `Statement` of a text that has crashed the parser. */
export const CRASHED = 'the parser crashed on it'
const TOO_DEEP = 'it may be nested too deeply to be parsed'

/** The parser makes a flat list of the parts between these words, as it does with commas. */
const LIST_WORDS = /\b(?:and|or|when)\b/gi

/**
 * Estimates whether a text is free of deep nesting. Nesting shows in two ways: by many open brackets, or by a long
 * part without a comma (`1+1+…`, `not not …`, `union`, `join`). Commas in strings can deceive the estimate, and then
 * the parser crashes. TOLERATED_CRASHES allows for that.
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
