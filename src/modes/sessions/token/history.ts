/**
 * A session's causal history: the positions that it has written and read, and whether a write's position is unknown.
 * Tokens carry this causal history. The fence of a read, which is the position that a node must have applied, is
 * computed from it.
 *
 * **Example.** Ann's two tabs write at LSN 80 and 90. Her next request brings both tokens, and their join is 90.
 *
 * **Read in this order:** this file, `codec.ts`, `layout.ts`, `scope.ts`, `overflow.ts`.
 */

import type { Guarantee } from '../../../core/position/guarantee.ts'
import { hasTimeline, MAX_OFFSET, Position } from '../../../core/position/position.ts'
import type { ScopeId } from '../../../core/position/scope-id.ts'
import type { Clock } from '../../../core/time/clock.ts'
import { boundMarks, joinMarks, type Marks, sameMarks } from './scope.ts'

export interface History {
  /** A position that includes every write of the session, except for writes recorded in `marks`. All reads must see it. */
  readonly writes: Position
  /**
   * For each scope (a key, object or table), a position that includes the session's writes to that scope. Only
   * reads of that scope must see it. At most `MAX_MARKS` scopes.
   */
  readonly marks?: Marks | undefined
  /** A position that includes everything that the session has read. `zero` unless the session asks for monotonic reads. */
  readonly reads: Position
  /**
   * The session may have written something whose position is not known. This happens if the response to COMMIT was lost, the
   * session's positions did not fit in a token, or a known user came without a token.
   *
   * The next read queries the primary's position, which includes any such write, and the session is then certain again.
   */
  readonly uncertain: boolean
  /**
   * A response to this client may keep writing until this time, in milliseconds since 1970. No position query can cover those
   * future writes, so a token with this time is always uncertain. `http/response/late-writes.ts` has the argument.
   */
  readonly lateUntil?: number | undefined
}

/** A session that has neither written nor read: any replica may serve it. */
export const EMPTY_HISTORY: History = Object.freeze({ writes: Position.zero, reads: Position.zero, uncertain: false })

/** A session that may have written, with no known position. Its next read needs the primary's position first. */
export const UNCERTAIN_HISTORY: History = Object.freeze({ writes: Position.zero, reads: Position.zero, uncertain: true })

/**
 * Combines two causal histories (what sessions have written and read) into the smallest one that includes both.
 *
 * Joining is commutative, associative and idempotent, so tokens may arrive in any order and repeatedly.
 * Exception: with more than `MAX_MARKS` scopes (keys, objects or tables), the order can matter. Then reads may
 * wait for more than necessary, never for less.
 */
export function joinHistories(a: History, b: History): History {
  if (a === b) return a
  const writes = a.writes.join(b.writes)
  const reads = a.reads.join(b.reads)
  const uncertain = a.uncertain || b.uncertain
  const lateUntil = (a.lateUntil ?? 0) > (b.lateUntil ?? 0) ? a.lateUntil : b.lateUntil
  return withMarks({ writes, reads, uncertain, lateUntil }, (a.marks ?? b.marks) && joinMarks(a.marks, b.marks))
}

/** A causal history with these marks in place of its own, but at most `max` of them: see {@link boundMarks}. */
export function withMarks({ writes, reads, uncertain, lateUntil }: History, marks: Marks | undefined, max?: number): History {
  const bound = marks && boundMarks(writes, marks, max)
  const plain = { writes: bound?.writes ?? writes, reads, uncertain }
  const marked = bound?.marks === undefined ? plain : { ...plain, marks: bound.marks }
  return lateUntil === undefined ? marked : { ...marked, lateUntil }
}

/** When the time for late writes is over, one more answer of the primary includes them all. */
export function withoutPastLateWrites(history: History, clock: Clock): History {
  if (history.lateUntil === undefined || clock.wallNow() <= history.lateUntil) return history
  const { lateUntil: _, ...rest } = history
  return { ...rest, uncertain: true }
}

/** Whether two causal histories (what sessions have written and read) say exactly the same. */
export function sameHistory(a: History, b: History): boolean {
  return (
    a === b ||
    (a.uncertain === b.uncertain &&
      a.lateUntil === b.lateUntil &&
      a.writes.compare(b.writes) === 'equal' &&
      a.reads.compare(b.reads) === 'equal' &&
      sameMarks(a.marks, b.marks))
  )
}

/**
 * Whether `a` requires at least as much as `b` of every read. Then a client that has the token of `a` can drop the
 * token of `b`. Compares only positions, not `uncertain`.
 */
export function includesHistory(a: History, b: History): boolean {
  if (!a.writes.includes(b.writes) || !a.reads.includes(b.reads)) return false
  if (b.marks === undefined) return true
  for (const [scope, mark] of b.marks) {
    if (!a.writes.join(a.marks?.get(scope) ?? Position.zero).includes(mark)) return false
  }
  return true
}

/**
 * Whether `history` has an exact position in a log where `other` has only `MAX_OFFSET`, which means "somewhere
 * in this log".
 *
 * `other` then seems to include `history`, but only for a time. The primary's answer will replace `MAX_OFFSET`
 * by an exact position. That answer may come from a read that began before the write in `history`, so the exact
 * position may be older than the write. Therefore a client must not drop `history` in favour of `other`.
 */
export function isHidden(history: History, other: History): boolean {
  return isWithinOpen(allWrites(history), other.writes) || isWithinOpen(history.reads, other.reads)
}

function isWithinOpen({ entries }: Position, other: Position): boolean {
  return entries.some(({ lineage, offset }) => offset !== MAX_OFFSET && other.offsetIn(lineage) === MAX_OFFSET)
}

/** A position that includes everything that the session wrote, in all scopes. */
export function allWrites({ writes, marks }: History): Position {
  let all = writes
  if (marks !== undefined) for (const mark of marks.values()) all = all.join(mark)
  return all
}

/** A position that includes everything that the session wrote or read. */
export function allSeen(history: History): Position {
  return allWrites(history).join(history.reads)
}

/**
 * The position that a read must see. A read of some scopes (keys, objects or tables) waits only for writes to
 * those scopes and for writes without a scope. A read without scopes (`undefined`) waits for all writes.
 */
export function neededBy(history: History, guarantee: Guarantee, scopes: readonly ScopeId[] | undefined): Position {
  let needed = scopes === undefined ? allWrites(history) : history.writes
  if (scopes !== undefined && history.marks !== undefined) {
    for (const scope of scopes) {
      const mark = history.marks.get(scope)
      if (mark !== undefined) needed = needed.join(mark)
    }
  }
  return guarantee === 'monotonic-reads' ? needed.join(history.reads) : needed
}

/**
 * Applies `change` to each position of a session's writes and reads, and returns the result. Danger: reads no longer
 * wait for writes whose positions `change` removes.
 */
export function mapHistory(history: History, change: (position: Position) => Position): History {
  const writes = change(history.writes)
  const reads = change(history.reads)
  const { marks } = history
  return withMarks({ ...history, writes, reads }, marks && new Map([...marks].map(([scope, mark]) => [scope, change(mark)])))
}

/**
 * Whether any position of the session's writes and reads belongs to a timeline for which `test` returns true. A timeline
 * names one log, from one failover to the next.
 */
export function someTimeline({ writes, marks, reads }: History, test: (timeline: string) => boolean): boolean {
  if (hasTimeline(writes, test) || hasTimeline(reads, test)) return true
  if (marks !== undefined) for (const mark of marks.values()) if (hasTimeline(mark, test)) return true
  return false
}
