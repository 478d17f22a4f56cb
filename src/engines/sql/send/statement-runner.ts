/** The members of `SqlStatements` that its special cases use. They are documented there. */

import type { PrimaryReason } from '../../../core/events/primary-reason.ts'
import type { SendRead } from '../../../core/read/reads.ts'
import type { Executor } from '../../../database/executor.ts'
import type { Scope } from '../../../modes/scope.ts'
import type { StatementOptions } from '../options/query-options.ts'
import type { StateHost } from '../state/state-change.ts'
import type { Classifier } from '../statement/classified.ts'
import type { Input, NodeOf, SqlTypes, Values } from '../statement/sql-types.ts'
import type { PendingStatement } from './pending-statement.ts'
import type { PrimaryNeeded } from './primary-needed.ts'

export interface StatementRunner<T extends SqlTypes> extends StateHost<T> {
  readonly executor: Executor<T['lease'], NodeOf<T>>
  readonly classifier: Classifier<T['classified']>
  run(scope: Scope, input: Input<T>, values: Values<T>, options: StatementOptions): Promise<T['result']>
  runNow(
    scope: Scope,
    input: Input<T>,
    values: Values<T>,
    text: string | undefined,
    options: StatementOptions,
  ): Promise<T['result']>
  runOnClient(scope: Scope, input: Input<T>, values: Values<T>, options: StatementOptions): Promise<T['result']>
  runRead(statement: PendingStatement<T>): Promise<T['result']>
  runOnPrimary(statement: PendingStatement<T>, fallback?: PrimaryNeeded['reason'], reason?: PrimaryReason): Promise<T['result']>
  readerOf(statement: PendingStatement<T>): SendRead<T['lease'], T['result']>
  failed(error: unknown): unknown
  isLone(text: string | undefined, classified?: T['classified']): boolean
  sendLone<R>(text: string | undefined, options: StatementOptions, send: () => Promise<R>): Promise<R>
  loneRefusal(text: string | undefined): Error
}
