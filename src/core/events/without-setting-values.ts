/** A setting's value may be written like a name, as in `SET app.key = "secret"`. Removing strings and numbers leaves it. */

const QUOTED = '"[^"]*"?|`[^`]*`?'
const STATEMENT = new RegExp(`(?:${QUOTED}|[^;])+`, 'g')
const COMMENTS = /\/\*.*?\*\//g
/** The SET of an UPDATE assigns columns, whose names are no values. */
const CHANGES_SETTING = /^\s*(?:set|alter\s+(?:system|role|user|database|function|procedure|routine)\b.*?\bset)\b/is
const BEFORE_VALUE = /=|\bto\b/i
/** A word, and the `=` that makes it the name of a further setting, as in MySQL's `SET a = b, c = d`. */
const WORD = new RegExp(`(${QUOTED}|[a-z_\\u0080-\\uffff][\\w$.\\u0080-\\uffff]*)(\\s*:?=)?`, 'gi')
/** Routing keeps the strings of Tidemark's own settings, and with them those of any column of the same name. */
const NAMESAKE = /(?<!tidemark"?\."?)((?:guarantee|commit_wait)"?\s*(?:=|to)\s*)'[^']+'?/gi

/** Takes a text without strings and numbers, and returns it with `?` for each word in the value of a setting. */
export function withoutSettingValues(bare: string): string {
  return bare.replace(NAMESAKE, "$1''").replace(STATEMENT, hideValues)
}

function hideValues(statement: string): string {
  const operator = CHANGES_SETTING.test(statement.replace(COMMENTS, ' ')) ? BEFORE_VALUE.exec(statement) : null
  if (operator === null) return statement

  const start = operator.index + operator[0].length
  const values = statement.slice(start)
  const isOwnSetting = /\btidemark\.\w+\s*$/i.test(statement.slice(0, operator.index)) && /^\s*'[^']*'\s*$/.test(values)
  if (isOwnSetting) return statement

  return statement.slice(0, start) + values.replace(WORD, (whole, _word, assigns) => (assigns === undefined ? '?' : whole))
}
