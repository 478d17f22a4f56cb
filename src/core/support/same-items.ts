/** Whether two lists have identical items in the same order. */
export function haveSameItems(one: readonly unknown[], other: readonly unknown[]): boolean {
  if (one.length !== other.length) return false

  for (let at = 0; at < one.length; at++) if (!Object.is(one[at], other[at])) return false
  return true
}
