/**
 * Decides what follows from a statement on the primary. Callers ask {@link consequencesOf}, and combine no flags themselves.
 *
 * The letters: a **P**osition is recorded, commit wait **H**olds the answer, the **W**rite policy applies, the metrics
 * **C**ount a write, and the statement may be **R**etried. `test/rules/consequences` has what real servers show.
 *
 * | Statement                               | `single`  | `kept`    | `cursor`  | `proxy`   |
 * |-----------------------------------------|-----------|-----------|-----------|-----------|
 * | a read that a replica could run         | ....R     | ....R     | ....R     | .....     |
 * | a plain read that needs the primary     | ....R     | PH.C. (1) | PH.C. (1) | .....     |
 * | a setting                               | P..C.     | P..C. (2) | PH.C. (2) | ..... (3) |
 * | an advisory lock (4)                    | PH.C.     | PH.C.     | PH.C.     | PH... (3) |
 * | a read that may write, or is not known  | PHWC.     | PHWC.     | PH.C. (5) | PH... (3) |
 * | a read that is too long to parse        | PHW..     | PHWC. (1) | PH.C. (5) | PH...     |
 * | a read of a MySQL view (6)              | PHWC.     | as a read |           |           |
 * | a write                                 | PHWC.     | PHWC.     | PHWC.     | PH.C.     |
 *
 * A setting or a lock gets no policy, which would fail it whenever a replica lacks the writes of others. A lock's position
 * still counts, because it reveals that the last holder has committed.
 *
 * **Where the paths differ:**
 *
 * 1. A kept connection records, holds and counts whatever a replica could not have run.
 * 2. A setting that is sent as a cursor is held. In a process without commit wait, one on a kept connection counts as a
 *    write that other processes would have wanted held.
 * 3. The proxy has no policies, never resends, ignores settings, and counts no SELECT as a write unless it locks rows.
 *    For a DECLARE that only reads, it passes the cursor's query (`proxy/client/route/plain-cursor.ts`).
 * 4. On MySQL, a SELECT that takes a lock or sets a variable is a plain read. On PostgreSQL, `FOR SHARE` is a write.
 * 5. A cursor's read gets the policy only at the COMMIT of a transaction.
 * 6. The catalog does not show whether a view writes. The pool sends it as a plain read on a read-only connection, and again
 *    as a write if the server refuses. A client's connection cannot be made read-only, so it gets this row. In a transaction
 *    it is a plain read, and gets no policy even if it writes.
 */

import { type Consequences, OF_READ, OF_WRITE } from '../../../core/seam/consequences.ts'
import type { SqlClassified } from './classified.ts'
import { mayChangeData, onlyReads, touchesNoData } from './data-access.ts'

/** A classification, with a fact that only PostgreSQL's has. */
interface Facts extends SqlClassified {
  readonly wasPlain?: boolean | undefined
}

/** Any statement of a pool, or a client's read outside a transaction. */
interface Single {
  readonly path: 'single'
  /** Why a replica has refused it. */
  readonly fallback?: 'needs-primary' | 'behind' | undefined
  /** It may read a view that writes, and the server would not refuse that. */
  readonly isUnguarded?: boolean
}

/** Any other statement of a checked-out client. `cursor`: a cursor or a stream of pg. */
interface Kept {
  readonly path: 'kept' | 'cursor'
  /** A replica could run it here. */
  readonly standby: boolean
  readonly hasCommitWait: boolean
}

interface Proxied {
  readonly path: 'proxy'
  /** It would keep a transaction on the primary. */
  readonly pins: boolean
}

export const SINGLE: Single = Object.freeze({ path: 'single' })

export function consequencesOf(facts: Facts, sent: Single | Kept | Proxied): Consequences {
  if (sent.path === 'single') return ofSingle(facts, sent)
  return sent.path === 'proxy' ? ofProxied(facts, sent) : ofKept(facts, sent)
}

function ofSingle(facts: Facts, { fallback, isUnguarded = false }: Single): Consequences {
  const { kind, isSkimmed } = facts.statement
  const isRead = kind === 'read'
  const isSkimmedRead = isRead && isSkimmed === true
  const isPrecaution = isUnguarded || isSkimmedRead || (isRead && facts.isPending === true)

  const isPlainRead = isRead && onlyReads(facts) && !isUnguarded
  if (isPlainRead) return isPrecaution ? { ...OF_READ, isPrecaution } : OF_READ

  return {
    ...OF_WRITE,
    isHeld: !touchesNoData(facts.statement) || fallback !== undefined,
    getsPolicy: isUnguarded || fallback === 'needs-primary' || mayChangeData(facts),
    countsWrite: !isSkimmedRead,
    isPrecaution,
  }
}

function ofKept(facts: Facts, { path, standby, hasCommitWait }: Kept): Consequences {
  const { kind } = facts.statement
  if (standby || kind === 'begin') return OF_READ
  // A COMMIT has the consequences of its transaction's statements.
  if (kind === 'end') return { ...OF_READ, mayRetry: false }

  const skipsHold = touchesNoData(facts.statement) && path === 'kept' && hasCommitWait
  // A `session` statement may write, too: FETCH runs the query of its cursor.
  const onlyMightWrite = path === 'cursor' && (kind === 'read' || kind === 'session')
  const getsPolicy = mayChangeData(facts) && (onlyMightWrite ? 'in-transaction' : true)
  return { ...OF_WRITE, isHeld: !skipsHold, getsPolicy }
}

function ofProxied(facts: Facts, { pins }: Proxied): Consequences {
  const { statement, wasPlain } = facts
  const { kind, takesSnapshot, declaresCursor } = statement

  // Only a migration can have made such a read a write. Its own client would see that write, and nobody waits.
  const wasPlainRead = wasPlain === true && onlyReads(facts)
  const mayTouchRows = !touchesNoData(statement) && (kind !== 'session' || takesSnapshot === true)
  const mayWrite = !wasPlainRead && pins && mayTouchRows

  return {
    recordsPosition: mayWrite || wasPlainRead,
    isHeld: mayWrite,
    getsPolicy: false,
    countsWrite: mayWrite && kind !== 'read' && !declaresCursor,
    mayRetry: false,
    isPrecaution: wasPlainRead,
  }
}
