/**
 * The query behind the guarantee `latest`: where does the primary's log end, and which transactions have ended?
 * `core/latest/position-queries.ts` says how the answers are used.
 *
 * **The order matters.** A statement takes its snapshot before it runs. So the position is read after the snapshot, and
 * includes the commit record of every transaction that the snapshot shows as ended. And a transaction leaves the
 * snapshots before its client is told of the commit. So two equal snapshots prove that no commit was acknowledged
 * between them.
 */

import type { LatestAnswer } from '../../../../core/execution/engine.js'
import type { Withdraw } from '../../../../core/fairness/pool-turns.js'
import type { Clock } from '../../../../core/support/clock.js'
import { within } from '../../../../core/support/settle-within.js'
import { destroy, OWN_TYPES, sendAndWait } from '../../driver/driver.js'
import { planPositionQuery } from '../../driver/plan.js'
import { sendPlan } from '../../driver/send-plan.js'
import type { Reply } from '../../driver/steps.js'
import { observationOf, type PositionRow } from '../../server/position-query.js'
import type { Lease, LeaseCallback, OwnLease } from '../application/lease.js'

interface LatestRow extends PositionRow {
  readonly snapshot: string
}

/**
 * Runs `work` on the connection that `acquire` gives, and releases it. Rejects when there is no answer within `timeoutMs`.
 * Then `work` is not begun any more, or its connection is closed.
 */
export function onLease<T>(
  acquire: (callback: LeaseCallback) => Withdraw | undefined,
  clock: Clock,
  timeoutMs: number,
  work: (lease: Lease) => Promise<T>,
): Promise<T> {
  let inUse: Lease | undefined
  let withdraw: Withdraw | undefined
  const answer = () =>
    new Promise<T>((resolve, reject) => {
      withdraw = acquire((error, lease) => {
        if (lease === undefined) return reject(error)
        inUse = lease
        const release = (hasFailed: boolean) => {
          inUse = undefined
          lease.release(hasFailed)
          resolve(working)
        }
        const working = work(lease)
        working.then(
          () => release(false),
          () => release(true),
        )
      })
    })

  return within(clock, timeoutMs, answer, { skipsStandstill: true }).catch(error => {
    withdraw?.()
    if (inUse !== undefined) destroy(inUse.connection)
    throw error
  })
}

/** Runs a query of Tidemark's own, as the prepared statement `name`. Not through a pooler: its next session may lack that. */
export async function runInternalQuery<R>(
  lease: OwnLease,
  name: string,
  text: string,
  values?: readonly (string | null)[],
): Promise<R[]> {
  const input = { text, types: OWN_TYPES, ...(values && { values: [...values] }), ...(lease.pooler === undefined && { name }) }
  return (await sendAndWait(lease.connection, input)).rows
}

export async function queryLatest({ connection, internalQueries, identity }: OwnLease, clock: Clock): Promise<LatestAnswer> {
  const sentAt = clock.now()
  const { position, positionError } = await new Promise<Reply>(resolve => {
    sendPlan(connection, planPositionQuery(internalQueries.latest), undefined, resolve)
  })
  if (position === undefined) throw positionError
  const row = position as LatestRow
  return { seen: observationOf(row, identity, sentAt, clock.now()), ended: row.snapshot, connection }
}
