/** PL/pgSQL's statements on a cursor have its variable behind these words. `from` and `in` follow a direction of FETCH or MOVE. */
const BEFORE_CURSOR = /^(open|fetch|move|from|in|close)$/
const BEFORE_DECLARATION = /^(declare|;)$/
const CURSOR_DECLARATION = /^(refcursor ;|cursor |scroll cursor|no scroll)/

/**
 * Whether a PL/pgSQL function may leave a cursor open for its caller, who can fetch from it only on the same connection.
 * `words` are its tokens in lower case, and `opened` the variables of its OPEN statements. A cursor is private only if the function
 * declares and closes it, and uses its variable for nothing else, such as RETURN.
 */
export function leavesCursor(words: readonly string[], opened: ReadonlySet<string>): boolean {
  const declared = new Set<string>()
  const closed = new Set<string>()

  for (const [at, word] of words.entries()) {
    if (!opened.has(word)) continue

    const before = words[at - 1] ?? ''
    if (BEFORE_DECLARATION.test(before) && CURSOR_DECLARATION.test(`${words[at + 1]} ${words[at + 2]}`)) declared.add(word)
    else if (!BEFORE_CURSOR.test(before)) return true

    if (before === 'open') closed.delete(word)
    if (before === 'close') closed.add(word)
  }

  return declared.size < opened.size || closed.size < opened.size
}
