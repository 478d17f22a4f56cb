/** Sessions on MySQL, with their queries and transactions. */

import type { QueryOptions as DriverOptions, Pool, QueryResult } from 'mysql2'
import type { QueryOptions, StepOptions, TransactionOptions } from '../sql/options/session-options.ts'
import { RolledBackError, SqlSessionImpl } from '../sql/sessions/session.ts'
import { errnoOf } from './driver/driver-errors.ts'
import { type Request, type Result, requestOf } from './driver/request.ts'
import type { MysqlTypes } from './mysql-types.ts'
import type { MysqlSession, Transaction } from './public-session.ts'

export interface MysqlSessionTypes extends MysqlTypes {
  readonly pool: Pool
  readonly transaction: Transaction
}

/** A deadlock, and MariaDB's conflict with a snapshot. The server rolls back the whole transaction. */
const ROLLS_BACK = new Set([1213, 1020])

export class MysqlSessionImpl extends SqlSessionImpl<MysqlSessionTypes> implements MysqlSession {
  query<R extends QueryResult = QueryResult>(
    input: string | DriverOptions,
    values?: unknown,
    options?: QueryOptions,
  ): Promise<Result<R>> {
    return this.send(requestOf('query', input, values), undefined, options) as Promise<Result<R>>
  }

  execute<R extends QueryResult = QueryResult>(
    input: string | DriverOptions,
    values?: unknown,
    options?: QueryOptions,
  ): Promise<Result<R>> {
    return this.send(requestOf('execute', input, values), undefined, options) as Promise<Result<R>>
  }

  override transaction<R>(work: (transaction: Transaction) => Promise<R>, options?: TransactionOptions): Promise<R> {
    return super.transaction(async ({ query, put }) => {
      let isRolledBack = false
      const run = (method: 'query' | 'execute') => (input: string | DriverOptions, values?: unknown, own?: StepOptions) => {
        const request = requestOf(method, input, values)
        const send: Request['send'] = (connection, done) => {
          if (isRolledBack) throw new RolledBackError()
          request.send(connection, (error, rows, fields) => {
            isRolledBack = ROLLS_BACK.has(errnoOf(error))
            done(error, rows, fields)
          })
        }
        return query<never>({ sql: request.sql, call: request.call, send } as DriverOptions, undefined, own)
      }
      const result = await work({ query: run('query'), execute: run('execute'), put })
      if (isRolledBack) throw new RolledBackError()
      return result
    }, options)
  }

  protected beginTexts({ readOnly, isolationLevel }: TransactionOptions): readonly string[] {
    const level = isolationLevel === undefined ? [] : [`SET TRANSACTION ISOLATION LEVEL ${isolationLevel.toUpperCase()}`]
    return [...level, readOnly ? 'START TRANSACTION READ ONLY' : 'START TRANSACTION']
  }

  protected isRolledBack(): boolean {
    return false
  }
}
