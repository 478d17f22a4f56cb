/** Sends one statement by its plan (`plan.ts`), and reads the server's position from the answers. */

import type pg from 'pg'
import { Position } from '../../../core/position/position.ts'
import type { Observation } from '../../../core/position/timeline.ts'
import { nextTick } from '../../../core/time/timers.ts'
import { lastingStateOf } from '../connections/application/lasting-state.ts'
import type { Lease } from '../connections/application/lease.ts'
import { refusalOfText, settingsToApply } from '../connections/application/transaction-settings.ts'
import type { PooledRow } from '../connections/identify/pooler.ts'
import { hasAllAnswers, type QueryCallback, send } from '../driver/driver.ts'
import { breaksConnection } from '../driver/driver-errors.ts'
import { queryClassOf } from '../driver/driver-query.ts'
import { type Facts, mayKeepLocks, needsNoPlan, ownBeginOf, planFor, planPositionQuery } from '../driver/plan.ts'
import type { Given } from '../driver/send-plan.ts'
import { type Plan, Reply } from '../driver/steps.ts'
import { ServerReplacedError } from '../server/answerer.ts'
import type { InternalQuery } from '../server/internal-queries.ts'
import { type CheckRow, identityOf, observationOf, type PositionRow } from '../server/position-query.ts'
import { boundIn } from '../server/read-bound.ts'
import { noteFlushed } from '../server/wal/flushed-lsn.ts'
import { endOfLastRecord, parseLsn } from '../server/wal/lsn.ts'
import type { Statement } from '../statement/index.ts'
import { sendCheckedBegin } from './pooler/checked-begin.ts'
import { needsOwnTransaction, refusalWithoutSettings } from './pooler/outside-transaction.ts'
import { sendAndIdentify, shortQueriesOf } from './pooler/short-answer.ts'
import { hidePrefix, withPrefix } from './pooler/text-prefix.ts'

export interface Sendable extends Given, Pick<Facts, 'fetches'>, Partial<Pick<Facts, 'isGuarded' | 'needs' | 'settings'>> {
  readonly statement: Statement
  /** Called when the statement has its answer. A separate position query may still follow. */
  readonly onAnswer?: (() => void) | undefined
}

type Done = (reply: Reply) => void

/** Calls back once. If the statement goes alone, that is directly in the driver's callback. */
export function sendStatement(lease: Lease, sendable: Sendable, done: Done): void {
  const { statement } = sendable
  const refusal = refusalOfText(lease.connection, statement)
  if (refusal !== undefined) {
    nextTick(() => done(Object.assign(new Reply(), { error: refusal })))
    return
  }

  const own = settingsToApply(lease.connection, statement, sendable.isGuarded === true || sendable.fetches === 'fence')
  if (own === undefined) sendByPlan(lease, sendable, done)
  else if (statement.isMulti && statement.transactionAfter === 'open') sendBehindSettings(lease, sendable, own, done)
  else sendWithSettings(lease, sendable, own, done)
}

function sendWithSettings(lease: Lease, sendable: Sendable, own: readonly string[], done: Done): void {
  const { statement } = sendable
  sendByPlan(lease, withConnectionSettings(sendable, own), reply => {
    if (!needsOwnTransaction(statement, reply.error)) return done(reply)

    void refusalWithoutSettings(lease.connection, statement, reply.error).then(error =>
      error === undefined ? sendByPlan(lease, sendable, done) : done(Object.assign(reply, { error })),
    )
  })
}

/** The statements of one text share a transaction, and a BEGIN among them takes it over, with the settings made so far. */
function sendBehindSettings(lease: Lease, sendable: Sendable, own: readonly string[], done: Done): void {
  sendByPlan(lease, { ...sendable, input: withPrefix(sendable.input, own) }, reply => {
    hidePrefix(reply, own)
    done(reply)
  })
}

function sendByPlan(lease: Lease, sendable: Sendable, done: Done): void {
  if (needsNoPlan(sendable)) {
    sendAlone(lease, sendable, done)
    return
  }

  const { fetches, isGuarded } = sendable
  const plan = planFor(factsOf(lease, sendable))
  if (plan.check !== undefined) {
    sendCheckedBegin(lease, plan.check, plan, sendable, done)
    return
  }

  sendAndIdentify(lease, plan, sendable, reply => {
    sendable.onAnswer?.()
    if (isGuarded && mayKeepLocks(plan, reply)) lease.uses('any')
    if (fetches !== 'commit') done(reply)
    else if (reply.position === undefined) retryPositionQuery(lease, reply, ownBeginOf(plan), done)
    else if (lease.pooler === undefined) done(reply)
    else creditPooled(lease, reply, done)
  })
}

/** Adds the settings that the connection cannot keep. A client's own come later, and so override them. */
function withConnectionSettings(sendable: Sendable, own: readonly string[]): Sendable {
  const { statement, settings = [] } = sendable

  // The plan puts the settings behind a statement of the kind `begin`, which COMMIT AND CHAIN needs too.
  const kind = statement.transactionAfter === 'open' ? 'begin' : statement.kind
  return { ...sendable, statement: { ...statement, kind }, settings: [...own, ...settings] }
}

function sendAlone({ connection }: Lease, sendable: Sendable, done: Done): void {
  const onAnswer: QueryCallback = (error, result) => {
    const reply = new Reply()
    if (error) reply.error = error
    else reply.result = result

    sendable.onAnswer?.()
    done(reply)
  }

  send(connection, sendable.input, sendable.values, onAnswer, sendable.timeoutMs)
}

function factsOf(lease: Lease, sendable: Sendable): Facts {
  const { connection, internalQueries, pooler, preparesCleanUp } = lease
  const { input, values, statement, fetches, isGuarded = false, needs, settings } = sendable
  const config = typeof input === 'string' ? undefined : (input as pg.QueryConfig & { rows?: number; portal?: string })
  const keepsPortal = config !== undefined && (config.rows !== undefined || config.portal !== undefined)
  const hasValues = ((values ?? config?.values)?.length ?? 0) > 0
  // In a shared request, the server would report a protocol violation instead of the missing parameter.
  const lacksValues = statement.needsValues && !hasValues
  const isPooled = pooler !== undefined
  // Behind a pooler nothing is pipelined.
  const isAnswered = isPooled || hasAllAnswers(connection)
  return {
    fetches,
    statement,
    internalQueries,
    isPooled,
    short: shortQueriesOf(lease),
    preparesCleanUp,
    lasting: preparesCleanUp ? undefined : lastingStateOf(connection),
    isIdle: isAnswered ? (connection.getTransactionStatus?.() ?? 'I') === 'I' : undefined,
    standsAlone: statement.isMulti || statement.copyTo || keepsPortal || lacksValues || queryClassOf(connection) === undefined,
    hasValues,
    isGuarded,
    needs,
    settings,
  }
}

/**
 * Asks for the position in a second round trip: the first plan had no query for it, or the server has skipped that after
 * an error. A failed write needs a position, too. Its author may look for the row that made it fail.
 */
function retryPositionQuery(lease: Lease, reply: Reply, ownBegin: ReturnType<typeof ownBeginOf>, done: Done): void {
  const { connection } = lease
  const cause = reply.positionError ?? reply.error
  if (cause !== undefined && breaksConnection(cause)) {
    done(reply)
    return
  }

  // After a failure, a transaction that we have begun in front of the statement is still open. Through pgpool-II it is
  // even after a failed COMMIT.
  const rollsBack = ownBegin === 'front' && reply.error !== undefined
  querySeparately(lease, planPositionQuery(captureQueryOf(lease), rollsBack), position => {
    // A cancel request between our BEGIN and COMMIT leaves a failed transaction. The driver has learnt that only now.
    if (ownBegin === 'behind' && connection.getTransactionStatus?.() === 'E') retryPositionQuery(lease, reply, 'front', done)
    else done(Object.assign(reply, { position }))
  })
}

function captureQueryOf(lease: Lease): InternalQuery {
  return shortQueriesOf(lease)?.position ?? lease.internalQueries.capture
}

/** Behind a pooler, a separate request to the primary counts only if the expected server answers it. */
function querySeparately(lease: Lease, plan: Plan, done: (row: unknown) => void): void {
  const { identity } = lease
  const pooler = lease.writes === undefined ? undefined : lease.pooler
  sendAndIdentify(lease, plan, undefined, ({ position }) =>
    done(pooler === undefined || pooler.noteAnswer(position as PooledRow | undefined, identity) ? position : undefined),
  )
}

/** Credits a write to the server that has answered behind its COMMIT, even if Tidemark expected another one. */
function creditPooled(lease: Lease, reply: Reply, done: Done): void {
  const row = reply.position as PooledRow
  // A standby has answered, so nothing was written. And its rows may be older than the primary's.
  if (row.recovering) reply.error ??= new ServerReplacedError()
  const isExpected = () => lease.pooler!.noteAnswer(row, lease.identity)
  const end = (counts: boolean) => done(Object.assign(reply, { position: counts ? row : undefined }))
  if (isExpected()) {
    done(reply)
    return
  }

  // A new check of the connection tells which timeline this server writes.
  lease.renew().then(
    () => end(isExpected()),
    () => end(false),
  )
}

/** Asks for the server's position in a round trip of its own. Resolves as {@link positionIn} does, and never rejects. */
export function queryPosition(lease: Lease): Promise<Position | undefined> {
  const { internalQueries, writes } = lease
  const plan = planPositionQuery(writes === undefined ? internalQueries.position : captureQueryOf(lease))
  return new Promise(resolve => querySeparately(lease, plan, row => resolve(positionIn(row, lease))))
}

/** A position that includes all that was committed or shown on the connection before this answer. `undefined`: not known. */
export function positionIn(answer: unknown, lease: Lease): Position | undefined {
  return lease.writes === undefined ? boundIn(answer as PositionRow | undefined, lease.identity) : commitIn(answer, lease)
}

/** As {@link positionIn}, but only a primary's position counts. */
export function commitIn(answer: unknown, { writes, identity }: Lease): Position | undefined {
  const row = answer as Partial<PositionRow> | undefined
  if (row?.applied == null || row.recovering || writes === undefined) return undefined
  try {
    noteFlushed(identity.incarnation, row.flushed)
    return Position.at(writes, endOfLastRecord(parseLsn(row.applied), identity))
  } catch {
    return undefined
  }
}

/** What the server behind a balanced address has said of itself. `undefined` if the answer cannot be parsed. */
export function checkedIn(answer: unknown): Observation | undefined {
  const row = answer as CheckRow | undefined
  try {
    return row && observationOf(row, identityOf(row), 0, 0)
  } catch {
    return undefined
  }
}
