/** How error messages describe a value that a caller has passed in. */
const MAX_CHARACTERS = 100

/**
 * A short description of a value for an error message. It shows no content of objects and lists, which may be
 * secret. It never throws.
 */
export function describeValue(value: unknown): string {
  if (typeof value === 'string') {
    const text = withoutPassword(value)
    return JSON.stringify(text.length > MAX_CHARACTERS ? `${text.slice(0, MAX_CHARACTERS)}…` : text)
  }
  if (typeof value === 'bigint') return `${value}n`
  if (typeof value === 'function') return 'a function'
  if (Array.isArray(value)) return `a list of ${value.length}`
  return typeof value === 'object' && value !== null ? 'an object' : String(value)
}

/** Hides the passwords in a URL or a connection string. In doubt it hides more than the password. */
export function withoutPassword(text: string): string {
  const start = /:\/\/[^:/]*:/.exec(text)
  const from = start === null ? text.length : start.index + start[0].length
  const to = text.lastIndexOf('@')
  return (to < from ? text : `${text.slice(0, from)}***${text.slice(to)}`).replace(/(password\s*=).*/is, '$1***')
}

/** Whether a value is an object, so that its properties can be read. */
export function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null
}
