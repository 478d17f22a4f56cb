/** Sends the requests of a plan. */
import type pg from 'pg'
import { nextTick, queueMicrotask } from '../../../core/time/timers.ts'
import { OWN_TYPES } from '../server/own-types.ts'
import { type Connection, prepareInput, type QueryCallback, type QueryInput, send, setPipelined } from './driver.ts'
import { avoidQueryClass, queryClassOf } from './driver-query.ts'
import { forgetRows, newestQuery, type SentQuery } from './forget-rows.ts'
import type { TimedQuery } from './query-timeout.ts'
import { Progress, requestClassOf, restoreCopies } from './request.ts'
import { type DriverStep, type Plan, Reply } from './steps.ts'

/** The application's statement. */
export interface Given {
  readonly input: QueryInput
  readonly values: readonly unknown[] | undefined
  /** Takes the place of its `query_timeout`. The driver copies a configuration slowly, so a text stays a text. */
  readonly timeoutMs?: number | undefined
}

/** Calls back once, when all requests have been answered. Every request has the time-out of the statement. */
export function sendPlan(
  connection: Connection,
  { requests, isPipelined }: Plan,
  given: Given | undefined,
  callback: (reply: Reply) => void,
): void {
  const reply = new Reply()
  const last = requests.length - 1
  const first = requests[0]!
  if (requests[last]!.at(-1)!.role === 'clean-up') reply.cleanUp = []
  // Only in this mode does the driver close the connection at its time-out. Later requests would wait behind the first.
  const wasPipelined = isPipelined && setPipelined(connection, true)
  let left = requests.length

  const goOn = (at: number, error: Error | null | undefined): void => {
    if (isPipelined ? --left === 0 : at === last) {
      if (isPipelined) setPipelined(connection, wasPipelined)
      callback(reply)
    } else if (!isPipelined) {
      const next = error ? last : at + 1
      if (error) reply.fail(requests.slice(at + 1, last).flat(), error)
      sendRequest(connection, requests[next]!, given, reply, answerTo(next))
    }
  }

  const answerTo =
    (at: number): QueryCallback =>
    (error, result) => {
      if (error) reply.fail(requests[at]!, error)
      else if (requests[at]!.some(isStatement)) reply.result = result
      // The driver may report an error while it is still sending. It would then mix up the answers to further requests.
      if (error && (last > 0 || first.length > 1)) queueMicrotask(() => goOn(at, error))
      else goOn(at, error)
    }

  const stream = last > 0 && isPipelined ? connection.connection?.stream : undefined
  stream?.cork?.()
  for (let at = 0; at <= (isPipelined ? last : 0); at++) sendRequest(connection, requests[at]!, given, reply, answerTo(at))
  stream?.uncork?.()
}

const isStatement = ({ role }: DriverStep) => role === 'statement'

function sendRequest(
  connection: Connection,
  steps: readonly DriverStep[],
  given: Given | undefined,
  reply: Reply,
  callback: QueryCallback,
): void {
  const first = steps[0]!
  if (steps.length === 1 && first.sql === undefined) {
    send(connection, given!.input, given!.values, callback, given!.timeoutMs)
    return
  }
  const timeoutMs = given?.timeoutMs ?? (given?.input as TimedQuery | undefined)?.query_timeout
  const Query = queryClassOf(connection)
  if (Query === undefined || (steps.length === 1 && first.sql!.name === undefined)) {
    sendByDriver(connection, steps, timeoutMs, reply, callback)
    return
  }

  const Request = requestClassOf(Query)
  const progress = new Progress(steps, reply)
  let waiting: QueryCallback | undefined = callback
  let sent: SentQuery | undefined
  const onAnswer: QueryCallback = (error, result) => {
    const answer = waiting
    if (!error) {
      if (progress.at < steps.length) failUnanswered(connection, progress)
      waiting = undefined
      progress.dropReply()
      forgetRows(sent, result)
    }
    answer?.(error, result)
  }

  try {
    restoreCopies(connection, Query)
    const request = steps.some(isStatement)
      ? new Request(prepareInput(connection, given!.input), given!.values, onAnswer, progress)
      : new Request(first.sql!.text, undefined, onAnswer, progress)
    request.query_timeout = timeoutMs
    connection.query(request as unknown as pg.Submittable)
    sent = newestQuery(connection)
  } catch (error) {
    nextTick(callback, error as Error)
  }
}

const UNANSWERED =
  "Tidemark's own statements got no answer, so this statement may have run without its settings or checks. If a tracer or another wrapper of client.query() rebuilds the query object, make it keep all properties: { ...query, text }"

/** A step without an answer never counts as done, even if the driver reports success. */
function failUnanswered(connection: Connection, progress: Progress): void {
  const wasSent = progress.at >= 0
  if (!wasSent) avoidQueryClass(connection)

  // The driver's result is the answer to the application's statement.
  const ownSteps = progress.unanswered.filter(step => !isStatement(step))
  progress.reply.fail(ownSteps, new Error(UNANSWERED))
}

/** Sends our statements as one simple query. A client that lacks the driver's class `Query` can take no other. */
function sendByDriver(
  connection: Connection,
  steps: readonly DriverStep[],
  query_timeout: number | undefined,
  reply: Reply,
  callback: QueryCallback,
): void {
  const text = steps.map(({ sql }) => sql!.text).join('; ')
  send(connection, { text, types: OWN_TYPES, query_timeout } as QueryInput, undefined, (error, answer) => {
    const results: readonly (pg.QueryResult | undefined)[] = error ? [] : [answer].flat()
    for (const [at, step] of steps.entries())
      if (step.sql!.columns?.length !== 0) for (const row of results[at]?.rows ?? []) reply.take(step, row)
    if (!error && results.length < steps.length) reply.fail(steps.slice(results.length), new Error(UNANSWERED))
    callback(error, answer)
  })
}
