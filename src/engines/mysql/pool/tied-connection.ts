/** Sends the statements of a checked-out connection on the server's connection that it keeps. */
import type { Transaction } from '../../../core/execution/transaction.js'
import type { StepAnswer, TransactionLink } from '../../../core/execution/transaction-steps.js'
import { Interrupt } from '../../sql/interrupt.js'
import { type ClientStatement, SqlTiedConnection } from '../../sql/tied-connection.js'
import type { Lease } from '../connections/lease.js'
import { breaksConnection, isServerError } from '../driver/driver-errors.js'
import { type Result, toRequest } from '../driver/request.js'
import type { MysqlTypes } from '../mysql-types.js'
import { positionAfter } from '../send/capture.js'
import type { Statements } from '../send/statements.js'
import type { Classified } from '../statement/index.js'

type KeptLease = Lease & { isSpoiled: boolean }

/** Bits of the status that the server sends with each answer but an error. */
const IN_TRANSACTION = 1
export const AUTOCOMMIT = 2

export const statusOf = (connection: object): number => (connection as { readonly serverStatus: number }).serverStatus

export const TRANSACTION_LINK: TransactionLink<Lease, KeptLease> = {
  keep: lease => Object.assign(lease.kept(), { isSpoiled: false }),
  statusOf: ({ connection }) => (statusOf(connection) & IN_TRANSACTION ? 'open' : 'idle'),
}

export class TiedConnection extends SqlTiedConnection<MysqlTypes, KeptLease> {
  readonly #statements: Statements

  constructor(transaction: Transaction<Lease, KeptLease>, statements: Statements) {
    super(transaction, statements)
    this.#statements = statements
  }

  /**
   * A transaction that cannot move any more runs on its replica all that leaves no state. The server refuses a write,
   * as the primary would. The id of a replica's connection stays hidden: KILL would end another one on the primary.
   */
  override takes(classified: Classified): boolean {
    const { statement, state } = classified
    if (super.takes(classified) || statement.kind === 'end') return true
    const isPlain = state !== 'leaves' && statement.kind !== 'session' && statement.hint !== 'primary'
    return isPlain && !this.isReplaceable && !statement.words?.includes('connection_id')
  }

  /** Without autocommit, a read begins a transaction. What a stored function writes there is committed later. */
  override read(statement: ClientStatement<MysqlTypes>): Promise<Result> {
    return statusOf(this.lease.connection) & AUTOCOMMIT
      ? super.read(statement)
      : this.query(statement).then(({ result }) => result)
  }

  /** Asks the server to end the running statement. The request may come late, so nobody gets this connection next. */
  cancel(terminate: boolean): Promise<void> {
    this.transaction.kept.isSpoiled = true
    return terminate ? this.target.terminate(this.lease) : this.target.cancel(this.lease)
  }

  protected async send({ input, values, classified, scope, options }: ClientStatement<MysqlTypes>): Promise<StepAnswer<Result>> {
    const { kept } = this.transaction
    const { statement } = classified
    this.#statements.uses(kept, classified, scope)
    const interrupt = Interrupt.of(options.signal, kept, this.target)
    const answer = await kept.send(toRequest(input, values))
    const { rows, fields } = answer
    const error = interrupt ? await new Promise(resolve => interrupt.settle(false, answer.error, resolve)) : answer.error
    // SET TRANSACTION may still wait for its transaction.
    if (error !== undefined && statement.kind === 'begin') kept.uses('leaves')
    const hasEnded = statement.kind === 'end'
    return {
      result: [rows, fields] as Result,
      error,
      isLost: error !== undefined && breaksConnection(answer.error),
      isRefused: isServerError(answer.error),
      isRolledBack: hasEnded ? !statement.commits : statement.kind === 'session' && statement.words?.[0] === 'rollback',
      rows: Array.isArray(rows) ? rows : undefined,
      // After COMMIT or ROLLBACK there is nothing to look back at. So the question may use this connection.
      position: need => {
        const lease = hasEnded ? this.lease : kept
        return need === 'commit' ? positionAfter(lease, answer) : lease.position()
      },
    }
  }
}
