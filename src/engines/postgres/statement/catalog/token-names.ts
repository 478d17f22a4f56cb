/** Turns the tokens of a function's source into names. */

const WORD = /^[a-z_\P{ASCII}][\w$\P{ASCII}]*$/iu
const MAX_NAME_BYTES = 63

export const isOperator = (token: string): boolean => /^[-+*/<>=~!@#%^&|`?]+$/.test(token)

/** The name that a token stands for, as the catalog has it. `undefined` for constants and punctuation. */
export function nameOf(token: string): string | undefined {
  if (isOperator(token)) return token
  const isQuoted = token.startsWith('"')
  if (!isQuoted && !WORD.test(token)) return undefined
  const name = isQuoted ? token.slice(1, -1).replaceAll('""', '"') : token.replace(/[A-Z]+/g, part => part.toLowerCase())
  const bytes = Buffer.from(name)
  return bytes.length > MAX_NAME_BYTES ? bytes.toString('utf8', 0, MAX_NAME_BYTES).replace(/\uFFFD$/, '') : name
}
