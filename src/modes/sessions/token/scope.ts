/**
 * Scopes let a read wait only for the writes that matter to it.
 *
 * A scope names a key, an object or a table. A write with the scope `profile:42` records its position as the
 * *mark* of that scope. A read of another scope does not wait for that position.
 *
 * **Hashes are safe.** A token carries a 32-bit hash of each scope's name. Two names with the same hash share
 * one mark, which includes both positions. Then a read may wait for more than it needs, never for less.
 *
 * **Dropping marks is safe.** A token has room for a few marks only. When there are more, the oldest ones
 * become part of the position that all reads must see. Again, reads may wait for more, never for less. The
 * oldest go first, because replicas have probably applied them already.
 */
import type { Position } from '../../../core/position/position.ts'
import type { ScopeId } from '../../../core/position/scope-id.ts'

/** For each scope (a key, object or table), a position that includes the session's writes to it. */
export type Marks = ReadonlyMap<ScopeId, Position>

/** The greatest number of scopes (keys, objects or tables) that have a position of their own in one token. */
export const MAX_MARKS = 8

/** Combines `a` and `b`: for each scope (a key, object or table), the result has one position that includes both. */
export function joinMarks(a: Marks | undefined, b: Marks | undefined): Marks {
  if (b === undefined || a === undefined) return a ?? b ?? new Map()
  const joined = new Map(a)
  for (const [scope, mark] of b) joined.set(scope, joined.get(scope)?.join(mark) ?? mark)
  return joined
}

export function sameMarks(a: Marks | undefined, b: Marks | undefined): boolean {
  if (a === undefined || b === undefined) return (a?.size ?? 0) === (b?.size ?? 0)
  return a.size === b.size && [...a].every(([scope, mark]) => b.get(scope)?.compare(mark) === 'equal')
}

/**
 * Limits the number of marks to `max`. A mark is a position that only reads of one scope must see. Marks that
 * `writes` includes are dropped. If too many are left, the oldest become part of `writes`, so all reads must
 * see them.
 */
export function boundMarks(
  writes: Position,
  marks: Marks,
  max = MAX_MARKS,
): { readonly writes: Position; readonly marks?: Marks } {
  let isBound = marks.size > 0 && marks.size <= max
  for (const mark of marks.values()) isBound &&= !writes.includes(mark)
  if (isBound) return { writes, marks }

  let all = writes
  let left = [...marks].filter(([, mark]) => !all.includes(mark))
  if (left.length > max) {
    left.sort(([, a], [, b]) => (age(a) < age(b) ? -1 : 1))
    for (const [, mark] of left.splice(0, left.length - max)) all = all.join(mark)
    left = left.filter(([, mark]) => !all.includes(mark))
  }

  return left.length === 0 ? { writes: all } : { writes: all, marks: new Map(left) }
}

/**
 * Tells roughly how new a mark (the position of a session's writes to one key, object or table) is: returns its
 * greatest offset. The result only decides which marks a full token drops first. So comparing offsets of different logs
 * does no harm.
 */
function age(mark: Position): bigint {
  // biome-ignore lint/complexity/useMathMinMax: Math.max() throws on a bigint
  return mark.entries.reduce((newest, { offset }) => (offset > newest ? offset : newest), 0n)
}
