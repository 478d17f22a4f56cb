/** Sends one read that holds no connection afterwards, with the position queries that its form needs. */
import type pg from 'pg'
import type { ReadAnswer, ReadForm } from '../../../core/seam/read-form.ts'
import type { PooledRow } from '../connections/identify/pooler.ts'
import type { QueryInput } from '../driver/driver.ts'
import type { Fetches } from '../driver/plan.ts'
import type { Reply } from '../driver/steps.ts'
import { ServerReplacedError } from '../server/answerer.ts'
import { boundIn } from '../server/read-bound.ts'
import type { Statement } from '../statement/index.ts'
import { finish, type Sending } from './interrupt.ts'
import { shortQueriesOf } from './pooler/short-answer.ts'
import { checkedIn, commitIn, sendStatement } from './send.ts'

export interface SendingRead extends Sending {
  /** Returns the statement for the driver. When the read is sent again, its time-out is shorter. */
  readonly input: () => QueryInput
  readonly values: readonly unknown[] | undefined
  readonly statement: Statement
  /** Whether the server must undo what the read leaves on the connection. */
  readonly isGuarded: boolean
  /** See `Facts.settings`. */
  readonly settings?: readonly string[] | undefined
  /** The text of the read, if a second run would do no harm. Through a pooler, a quick read may then run twice. */
  readonly repeatable: string | undefined
  /** Whether the answer of any server counts. Otherwise only that of the server for which the connection was checked. */
  readonly fromAnyServer: boolean
}

const FETCHES: Record<ReadForm, Fetches> = { plain: 'nothing', settling: 'commit', bounded: 'bound', checked: 'fence' }

/**
 * Sends a read, and gives its connection back when the read has ended. Rejects with what `failed` makes of the error.
 *
 * Behind a pooler, the short query for the server reads a note that each database session keeps (`pooler.ts`). A new
 * session has no note yet. Then a quick read runs once more, with the longer query that writes the note. Any other read
 * gets the longer query at once, since a second run might take longer than its caller wants to wait. On a known primary, no
 * read runs twice (`short-answer.ts`).
 */
export function sendRead(form: ReadForm, sending: SendingRead, failed: (error: unknown) => unknown) {
  const { lease, values, statement, isGuarded, settings, repeatable } = sending
  const { identity } = lease
  const pooler = sending.fromAnyServer || form === 'checked' ? undefined : lease.pooler
  const isShort = pooler !== undefined && shortQueriesOf(lease) !== undefined
  const run = form === 'plain' && repeatable !== undefined && !isShort ? pooler?.begin(repeatable) : undefined
  const onlyIdentifies = isShort ? form === 'plain' : run?.isQuick
  let fetches: Fetches = pooler === undefined ? FETCHES[form] : onlyIdentifies ? 'which-server' : 'server'

  return new Promise<ReadAnswer<pg.QueryResult>>((resolve, reject) => {
    const send = (): void =>
      sendStatement(lease, { input: sending.input(), values, statement, fetches, isGuarded, settings }, take)

    const take = ({ result, error, before, position }: Reply) => {
      const row = position as PooledRow | undefined
      if (fetches === 'which-server' && row?.incarnation === null) {
        fetches = 'server'
        return send()
      }

      run?.end()
      // After a read that fails, the server skips the rest of the request, and so does not say which server it is.
      const isReplaced = error === undefined && pooler?.noteAnswer(row, identity) === false
      finish(sending, isReplaced ? new ServerReplacedError() : error, failure => {
        if (failure !== undefined) return reject(failed(failure))
        if (form === 'plain') return resolve({ result: result! })

        const isOfPrimary = fetches === 'commit' || isShort
        const bound = isOfPrimary ? commitIn(row, lease) : boundIn(row, identity)
        resolve({ result: result!, captured: bound, bound, checked: checkedIn(before) })
      })
    }

    send()
  })
}
