/** Tells the operator of state that Tidemark has removed from a connection, where the application may rely on it. */
import type { OperatorLog } from '../../../core/events/operator-log.js'
import type { Lease } from '../connections/lease.js'
import { IN_TRANSACTION, statusOf } from '../driver/server-status.js'
import type { Statement } from '../statement/statement.js'

/** Each kind of statement gets one line, up to this many. */
const MAX_KINDS = 20
/** The beginning of a statement, without any value. */
const KIND = /^\s*(set\s+(?:(?:session|local)\s+)?[@\w.]+|\w+)/i

export class DroppedState {
  readonly #log: OperatorLog

  constructor(log: OperatorLog) {
    this.#log = log
  }

  /** A connection is released right after its only statement. */
  atRelease({ connection }: Lease, statement: Statement, sql: string): void {
    if (statement.transactionAfter === 'open' || (statement.leavesState && !statement.isMulti)) this.ofStatement(sql)
    else if (statement.mayWrite && statusOf(connection) & IN_TRANSACTION) this.ofTransaction()
  }

  /** The statement has left state, and no statement has followed on its connection. */
  ofStatement(sql: string): void {
    const kind = KIND.exec(sql)?.[1]?.replace(/\s+/g, ' ').toUpperCase()
    this.#log.once(
      { kind: 'dropped-state', subject: kind ?? '', max: MAX_KINDS },
      `${kind === undefined ? 'a statement' : `"${kind} …"`} has left session state or an open transaction, and its connection was released at once. Tidemark has removed that state, so later statements run without it. Send statements that belong together on one connection from getConnection(). For settings of all connections, use pool.on('connection'). For an ORM's migrations, see docs/recipes/mysql.md`,
    )
  }

  /** A connection was released with writes that were not committed. */
  ofTransaction(): void {
    this.#log.once(
      'released-in-transaction',
      'a connection was released with uncommitted writes, and Tidemark has rolled them back. Commit before the release. If autocommit is off, write on a connection from getConnection(), not by pool.query()',
    )
  }
}
