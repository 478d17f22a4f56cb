/**
 * Decides when a text can be classified by its *shape*: the text without values and comments (`without-values.ts`).
 *
 * ORMs inline values and tracers add comments, so nearly every text is new, while its shape is not. The shape keeps hints,
 * the names of settings, and whether a string means the present time. If any other value could change a fact of
 * `Statement`, the text itself is parsed. The SQL fuzzer compares the two results (`proof/fuzz/sql/shapes.ts`).
 *
 * The shape is parsed, and not the first text that has it, so one caller's malformed value cannot affect other callers.
 */
import { withoutValues } from '../../without-values.ts'
import type { Statement } from './statement.ts'

/** The parser refuses a NUL. Other control characters are so rare that their texts need no shape either. */
const CONTROL_CHARACTER = /[^\P{Cc}\t\n\r]/u
/** A string that may continue on the next line, so that a word in it may be split. */
const CONTINUED_STRING = /'[ \t\f\v]*(?:--|[\n\r]\s*(?:--|'))/
const LOST_SETTING_NAME = /(?:set_config|current_setting)(?!"?\s*\(\s*'(?!now')[\w.$-]+')/i
/** Unicode escapes can spell any name or string. */
const UNICODE_ESCAPES = /u&['"]/i
/** The precision chooses between the types `float4` and `float8`. */
const FLOAT_PRECISION = /\bfloat\s*[(/]/i

/** Returns `undefined` if the text has nothing to take out, or if its strings cannot be read with certainty. */
export function shapeOf(text: string): string | undefined {
  // The meaning of a backslash depends on the connection's settings.
  if (text.includes('\\') || CONTROL_CHARACTER.test(text) || CONTINUED_STRING.test(text)) return undefined

  const shape = withoutValues(text)
  return shape === text ? undefined : shape
}

/** Whether `statement`, the analysis of `shape`, is also the analysis of every valid text with that shape. */
export function holdsForAllValues(shape: string, statement: Statement): boolean {
  const { kind, hasNames, constantSettings } = statement
  if (LOST_SETTING_NAME.test(shape) || UNICODE_ESCAPES.test(shape) || FLOAT_PRECISION.test(shape)) return false
  if (constantSettings !== undefined) return false

  const isAboutRows = hasNames && (kind === 'read' || kind === 'write')
  // The string of PREPARE TRANSACTION is a name.
  const isPlainEnd = kind === 'end' && !shape.includes("'")
  return isAboutRows || kind === 'begin' || isPlainEnd
}
