/**
 * Behind a pooler, begins a transaction with a text that must be a whole request, such as `BEGIN; SET LOCAL …`.
 *
 * Tidemark must know which server runs the transaction, and cannot ask in the request of such a text. An earlier request may
 * reach another server. A later one would take the transaction's snapshot too soon, and by then the text may have committed
 * something, so it could not be retried.
 *
 * So Tidemark asks in a transaction of its own and leaves that open, which makes the pooler keep the session. The text then
 * goes with a COMMIT in front. The session is never idle in between.
 */
import type { Lease } from '../../connections/application/lease.ts'
import type { PooledRow } from '../../connections/identify/pooler.ts'
import { whenSettled } from '../../driver/cursors/submittable.ts'
import { hasAllAnswers } from '../../driver/driver.ts'
import { type Given, sendPlan } from '../../driver/send-plan.ts'
import type { Plan, Reply } from '../../driver/steps.ts'
import { ServerReplacedError } from '../../server/answerer.ts'
import { sendAndIdentify } from './short-answer.ts'
import { hidePrefix, withPrefix } from './text-prefix.ts'

const PREFIX = ['COMMIT']

/** Sends `check`, and then `plan` if the expected server has answered. Calls back once, when the transaction's state is known. */
export function sendCheckedBegin(lease: Lease, check: Plan, plan: Plan, given: Given, done: (reply: Reply) => void): void {
  const { connection, pooler, identity } = lease
  const end = (reply: Reply) => {
    if (hasAllAnswers(connection)) done(reply)
    else whenSettled(connection, reply.error, () => done(reply))
  }

  sendAndIdentify(lease, check, given, checked => {
    const isExpected = pooler?.noteAnswer(checked.position as PooledRow | undefined, identity)
    if (!isExpected) checked.error ??= checked.positionError ?? new ServerReplacedError()
    if (checked.error !== undefined) return end(checked)

    sendPlan(connection, plan, { ...given, input: withPrefix(given.input, PREFIX) }, reply => {
      reply.position = checked.position
      hidePrefix(reply, PREFIX)
      end(reply)
    })
  })
}
