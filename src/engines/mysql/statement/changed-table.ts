/**
 * Finds the one table that a statement changes. Any other form, and a name with a database, gives `undefined`.
 * Names keep their case, because `Notes` and `notes` are two tables on most servers.
 */
import { tokenize } from './tokenize.ts'

/** A word or a quoted name, without quotes inside. The driver would replace a placeholder by a name that the text does not show. */
const NAME = '(?!(?:into|ignore|table|low_priority|high_priority|delayed) )(?:`|(?=[\\w$\\u0080-\\uffff]))([^\\s`"]+) (?![.?])'
const form = (pattern: string): RegExp => new RegExp(`^${pattern.replace('NAME', () => NAME)}`, 'i')

const WRITES = [
  form('(?:insert|replace) (?:(?:low_priority|high_priority|delayed|ignore|into) )*NAME'),
  form('update (?:(?:low_priority|ignore) )*NAME(?:as \\S+ )?set '),
  form('delete (?:(?:low_priority|quick|ignore) )*from NAME(?:$|where |order |limit )'),
]
const REDEFINES = [
  form('alter (?:ignore )?table NAME'),
  form('truncate (?:table )?NAME$'),
  form('(?:create (?:unique |fulltext |spatial )?|drop )index (?:if (?:not )?exists )?\\S+ (?:using \\S+ )?on NAME'),
  form('drop table (?:if exists )?NAME$'),
]
/** A MERGE table passes its writes on to other tables, and a sequence counts for all connections. */
const REACHES_FURTHER = / (?:union|nextval|next value) /i

/** For INSERT, REPLACE, UPDATE and DELETE. */
export function writtenTable(text: string): string | undefined {
  return nameIn(tokensOf(text), WRITES)
}

/** For ALTER TABLE, TRUNCATE, DROP TABLE, and the creation or removal of an index. */
export function redefinedTable(text: string): string | undefined {
  const tokens = tokensOf(text)
  return REACHES_FURTHER.test(tokens) ? undefined : nameIn(tokens, REDEFINES)
}

function nameIn(tokens: string, forms: readonly RegExp[]): string | undefined {
  const name = forms.map(each => each.exec(tokens)?.[1]).find(each => each !== undefined)
  return name && decodeURIComponent(name)
}

/** The tokens of the first statement. Each is followed by a space, so white space within a name is encoded. */
function tokensOf(text: string): string {
  const [tokens = []] = tokenize(text, `'"`, word => word.replaceAll(/[\s%]/g, encodeURIComponent)).statements
  return `${tokens.join(' ')} `
}
