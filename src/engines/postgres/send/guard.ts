/**
 * Sends a read so that the server keeps it from changing anything (rule 9 in `ARCHITECTURE.md`).
 *
 * **The danger.** A read may run code of the application: a function, a view, a policy. That code may set a tenant or
 * a role, take a lock, or write. The next user of the connection would get the tenant, and no session would know of
 * the write. Reading the code is not enough, since another program may replace it between the reading and the read.
 *
 * **The rule.** The read runs in a read-only transaction that is rolled back, all in one request:
 *
 * 1. The request's own transaction becomes read-only. So the server refuses a write, which Tidemark then runs as one.
 * 2. The read runs.
 * 3. Advisory locks are released. A rollback would keep them.
 * 4. BEGIN takes the transaction over, and ROLLBACK undoes settings, the role, held cursors and LISTEN.
 *
 * BEGIN comes last, so a read that fails leaves no failed transaction: the server rolls back by itself. It skips step 3
 * then, so the connection is reset.
 *
 * **What it does not undo:** SQL's PREPARE, and `setseed()`. `statement/effects.ts` looks for those in the code.
 */
import type pg from 'pg'
import type { Lease } from '../connections/lease.js'
import { type Answer, sendInTurn } from '../driver/driver.js'
import { type OneStatement, sendAsOne } from '../driver/send-as-one.js'
import type { Statement } from '../statement/index.js'

/** Makes all statements of the same request read-only: one request is one transaction. */
export const READ_ONLY = "SELECT pg_catalog.set_config('transaction_read_only', 'on', true)"
const UNLOCK = 'SELECT pg_catalog.pg_advisory_unlock_all()'

/**
 * Sends `statements`, of which the last one is the application's read, and undoes what they leave. Calls back once, with
 * their answers. The answer of the read is an error unless the server has undone everything.
 *
 * `questions` are Tidemark's own. They go to the same server session, behind the read. Their answers follow the others.
 */
export function sendGuarded(
  lease: Lease,
  statements: readonly OneStatement[],
  questions: readonly OneStatement[],
  { isMulti, copyTo }: Statement,
  callback: (answers: readonly Answer[]) => void,
): void {
  const { connection } = lease
  const { length } = statements
  const input = statements[length - 1]![0] as pg.QueryConfig & { readonly rows?: number }
  const finish = (answers: readonly Answer[], undone: Answer, told: readonly Answer[]) => {
    const read = answers[length]!.error === undefined && undone.error !== undefined ? undone : answers[length]!
    if (read.error !== undefined) lease.uses('any')
    callback([...answers.slice(1, length), read, ...told])
  }
  // These take a request of their own.
  if (isMulti || copyTo || input.rows !== undefined) {
    const all = [['BEGIN READ ONLY'], ...statements, ...questions, [`ROLLBACK; ${UNLOCK}`]] as const
    sendInTurn(connection, all, answers => finish(answers, answers.at(-1)!, answers.slice(length + 1, -1)))
  } else {
    const all = [[READ_ONLY], ...statements, [UNLOCK], ['BEGIN'], ['ROLLBACK'], ...questions] as const
    sendAsOne(connection, all, answers => finish(answers, answers[length + 3]!, answers.slice(length + 4)), false, length)
  }
}
