/** What can be known of a text that is too long to parse. Most such reads are long only by a list of values. */
import { beginsLikeRead, skim } from '../../sql/skim.js'
import { withoutValues } from '../without-values.js'
import { unknownStatement } from './analyse.js'
import type { Statement } from './statement.js'

/** Taking the values out of a longer text would hold up the event loop. */
export const MAX_SHORTENED = 1024 * 1024

/** A read without its values and parameters, and so without its lists. It names the same objects. `undefined`: it is no such read. */
export function shortened(text: string): string | undefined {
  // Whether such a quote ends its string depends on the connection's settings.
  if (text.length > MAX_SHORTENED || !beginsLikeRead(text) || text.includes("\\'")) return undefined
  const bare = withoutValues(Buffer.from(text).toString('latin1'), true)
  return bare !== undefined && skim(bare) === 'read' ? Buffer.from(bare, 'latin1').toString() : undefined
}

/** The worst assumptions about the text, but with the kind that it seems to have. That kind depends on no backslash. */
export function skimmed(text: string, reason: string): Statement {
  const kind = skim(text)
  return { ...unknownStatement(reason), ...(kind && { kind, isSkimmed: true, hasBackslash: false }) }
}
