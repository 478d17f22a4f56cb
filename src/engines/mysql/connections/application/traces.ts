/**
 * What plain statements leave on a connection: `LAST_INSERT_ID()`, `FOUND_ROWS()`, `ROW_COUNT()` and warnings. A reset
 * after each statement would cost too much. So one statement clears them, before another user can ask for them.
 *
 * It is too late to clear the id when the user asks for it: their own INSERT may have set it or not, and the answer does
 * not tell. So the id is cleared before the first read or write of a user who keeps the connection. That statement
 * replaces the other traces, except that a write leaves `FOUND_ROWS()`.
 */
import type { Statement } from '../../statement/statement.ts'

/** MariaDB drops warnings only for a statement with a table. This one takes no snapshot, and no lock. */
export const CLEAR_ALL = 'SELECT 1 FROM (SELECT 1) AS traces WHERE LAST_INSERT_ID(0)'
const CLEAR_FOUND_ROWS = 'SELECT 1 FROM DUAL WHERE FALSE'

const SEVERAL = Symbol('several users')

export class Traces {
  /** Whether a statement may have set `LAST_INSERT_ID()`. */
  hasId = false
  /** Who has used the connection since it was last cleared. */
  #user: unknown
  #isNewLease = true
  /** Which traces of others the present user could still see. */
  #foreign: 'all' | 'found-rows' | 'none' = 'none'

  /**
   * Returns the statement that must run before this one, if any. `user`: the session, or the kind of scope without one.
   * `seesId`: a later statement of this lease, or code that this one reaches, may ask for the id.
   */
  clearingFor(statement: Statement, user: unknown, seesId: boolean): string | undefined {
    if (this.#isNewLease) {
      // Callers without a session cannot be told apart. As on a plain pool, one may ask at once what the last has done.
      const isSame = this.#user === user && (typeof user === 'object' || statement.state !== 'none')
      this.#foreign = this.#user === undefined || isSame ? 'none' : 'all'
      this.#user = this.#user === undefined || this.#user === user ? user : SEVERAL
      this.#isNewLease = false
    }

    const clearing = this.#foreign === 'none' ? undefined : this.#against(statement, seesId)
    if (clearing === CLEAR_ALL) {
      this.hasId = false
      this.#user = user
    }

    // `LAST_INSERT_ID(7)` and `INSERT … RETURNING` set the id, and have no header that tells so.
    this.hasId ||= statement.state !== 'none' || (statement.kind === 'write' && statement.words?.includes('returning') !== false)
    return clearing
  }

  get isNewLease(): boolean {
    return this.#isNewLease
  }

  /** Whether the traces are all of this user, so that they are not cleared before a statement that asks for them. */
  areOf(user: unknown): boolean {
    return this.#user === user
  }

  released(): void {
    this.#isNewLease = true
  }

  /** The connection was reset. */
  cleared(): void {
    this.hasId = false
    this.#foreign = 'none'
    this.#user = this.#isNewLease ? undefined : SEVERAL
  }

  #against({ kind, state, words, callsCode }: Statement, seesId: boolean): string | undefined {
    if (this.#foreign === 'found-rows') {
      const readsFoundRows = callsCode || words?.includes('found_rows') !== false
      if (readsFoundRows || (kind === 'read' && state === 'none')) this.#foreign = 'none'
      return readsFoundRows ? CLEAR_FOUND_ROWS : undefined
    }
    if (state === 'none' && kind !== 'read' && kind !== 'write') return undefined
    const keepsWarnings = kind === 'read' && words?.includes('from') === false
    const clears = state !== 'none' || (seesId && (this.hasId || keepsWarnings))
    this.#foreign = clears || kind === 'read' ? 'none' : 'found-rows'
    return clears ? CLEAR_ALL : undefined
  }
}
