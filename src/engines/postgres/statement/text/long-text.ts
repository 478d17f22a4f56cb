/** What can be known of a text that is not parsed. Most long reads are long only by a list of values. */
import { beginsLikeRead, skim } from '../../../sql/statement/skim.ts'
import { withoutValues } from '../../without-values.ts'
import type { Statement } from './statement.ts'

/** Taking the values out of a longer text would hold up the event loop. */
export const MAX_SHORTENED = 1024 * 1024

/** A read without its values and parameters, and so without its lists. It names the same objects. `undefined`: it is no such read. */
export function shortened(text: string): string | undefined {
  // Whether such a quote ends its string depends on the connection's settings.
  if (text.length > MAX_SHORTENED || !beginsLikeRead(text) || text.includes("\\'")) return undefined
  const bare = withoutValues(Buffer.from(text).toString('latin1'), true)
  return bare !== undefined && skim(bare) === 'read' ? Buffer.from(bare, 'latin1').toString() : undefined
}

/** Keeps the worst assumptions of `unknown`, but with the kind that the text seems to have. That kind depends on no backslash. */
export function skimmed(text: string, unknown: Statement): Statement {
  const kind = skim(text)
  return kind === undefined ? unknown : { ...unknown, kind, isSkimmed: true, hasBackslash: false, hint: undefined }
}
