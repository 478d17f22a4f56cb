/** Cursors, streams and other objects that send themselves: the driver calls them submittables. */

import type { EventEmitter } from 'node:events'
import { nextTick } from '../../../../core/time/timers.ts'
import { hearInThisContext, inThisContext } from '../../../sql/connections/callers-context.ts'
import { HeldRows } from '../../../sql/pool/held-rows.ts'
import { copyValues } from '../../../sql/pool/queue/copy-values.ts'
import type { Connection } from '../driver.ts'
import { isServerError } from '../driver-errors.ts'
import type { QueryClass } from '../driver-query.ts'
import { fixedValues } from '../serialize-values.ts'

/** The common methods of `pg-cursor`, `pg-query-stream`, `pg-copy-streams` and the driver's own `Query`. */
export interface Submittable {
  submit(connection: unknown): unknown
  handleError(error: unknown, connection: unknown): void
  handleReadyForQuery(connection: unknown): void
  /** The callback that the application gave to `query`, if any. Not all kinds of submittables call it. */
  callback?: unknown
  readonly text?: unknown
  /** The cursor inside a query stream. */
  readonly cursor?: { readonly text?: unknown } | undefined
}

export function isSubmittable(input: unknown): input is Submittable {
  return typeof input === 'object' && input !== null && typeof (input as Submittable).submit === 'function'
}

/** A client never sends a submittable during the call, so it needs values that the application cannot change. */
export function copyValuesOf(submittable: Submittable, Query: QueryClass): void {
  const owner: object = submittable.cursor ?? submittable
  const values: unknown = Reflect.get(owner, 'values')
  if (!Array.isArray(values)) return

  // A cursor has serialized its values already, and an unknown class may do so in its own way.
  Reflect.set(owner, 'values', owner instanceof Query ? fixedValues(values, Query) : copyValues(values))
}

/** The SQL text. `undefined` when the submittable does not show it: then it must run on the primary. */
export function textOf(submittable: Submittable): string | undefined {
  const text = submittable.text ?? submittable.cursor?.text
  return typeof text === 'string' ? text : undefined
}

/** How a cursor or a stream has ended on the server. */
export interface Ending {
  /** The error that the submittable got, if any. */
  readonly error?: unknown
  /**
   * Reports the end to the submittable, and so to the application: as a success, or with `failure`. To be called once.
   * Does nothing if the submittable already has an error.
   */
  finish(failure: unknown): void
}

/**
 * Sends a submittable (a cursor or a stream), and resolves when the server has finished it. Calls `onReady` at that
 * very moment. To notice the end, it replaces the submittable's methods `handleReadyForQuery` and `handleError`.
 * Every kind of submittable has these two. `holdError` may return a promise: the submittable gets its error after that.
 */
export async function sendSubmittable(
  connection: Connection,
  submittable: Submittable,
  onReady: () => void,
  holdError: () => Promise<unknown> | undefined = () => undefined,
): Promise<Ending> {
  const wasPipelined = connection.pipeline

  const { handleError, handleReadyForQuery } = submittable
  const ending = new Promise<Ending>(resolve => {
    submittable.handleReadyForQuery = (...args) => {
      onReady()
      const succeed = () => handleReadyForQuery.apply(submittable, args)
      resolve({ finish: failure => (failure === undefined ? succeed() : handleError.call(submittable, failure, undefined)) })
    }
    submittable.handleError = (...args) => {
      const deliverError = () => handleError.apply(submittable, args)
      // Outside the promise chain, an exception of the application is an uncaught one, as with the driver.
      const delivered = holdError()?.then(() => new Promise(done => nextTick(() => done(deliverError()))))
      const end = () => resolve({ error: args[0], finish: () => {} })
      whenSettled(connection, args[0], delivered === undefined ? end : () => void delivered.then(end))
      if (delivered === undefined) deliverError()
    }
  })

  // On a connection that pipelines, the driver refuses cursors.
  if (wasPipelined) connection.pipeline = false
  const stopHearing = hearInThisContext(connection.connection?.stream as EventEmitter | undefined)
  try {
    const stopTimeout = handToDriver(connection, submittable)
    return await ending.finally(stopTimeout)
  } finally {
    stopHearing()
    if (wasPipelined) connection.pipeline = true
  }
}

/**
 * Gives the submittable to the driver. Returns a function that stops the driver's timer for `query_timeout`.
 *
 * The driver wraps the submittable's `callback`, and stops the timer only when that is called. A cursor never calls it.
 * The timer would fire long after the cursor's end, and close the connection under its next user. So the returned
 * function calls the driver's wrapper. The application's own callback does not get that call.
 */
function handToDriver(connection: Connection, submittable: Submittable): () => void {
  const own = submittable.callback
  if (typeof own === 'function') {
    submittable.callback = (...args: unknown[]) => args[0] === STOP_TIMEOUT || own.apply(submittable, args)
  }
  ;(connection.query as (submittable: Submittable) => void).call(connection, submittable)
  const { callback } = submittable
  return () => typeof callback === 'function' && callback(STOP_TIMEOUT)
}

const STOP_TIMEOUT = Symbol('stop the time-out')

/**
 * Calls back when the connection's transaction state after an error is known. The driver reports the error a moment
 * earlier. Call it directly in the callback that gets the error: otherwise it may wait for ever.
 */
export function whenSettled(connection: Connection, error: unknown, callback: () => void): void {
  if (!isServerError(error)) {
    callback()
    return
  }
  const settled = () => {
    connection.removeListener('drain', settled)
    connection.removeListener('end', settled)
    callback()
  }
  connection.on('drain', settled)
  connection.on('end', settled)
}

/** Makes the event `row` of the driver's own `Query` wait until the query is told of its end. Call it before it is sent. */
export function holdRows(submittable: Submittable): void {
  const query = submittable as Submittable & Partial<EventEmitter>
  const { emit } = query
  // A cursor commits only when its rows have been read.
  if (emit === undefined || 'read' in query) return

  const held = new HeldRows()
  query.emit = (...args) => {
    held.add(() => emit.apply(query, args))
    return true
  }

  for (const name of ['handleError', 'handleReadyForQuery'] as const) {
    const handle = query[name]
    query[name] = (...args: unknown[]) => {
      query.emit = emit
      held.release()
      Reflect.apply(handle, query, args)
    }
  }
}

interface Closeable {
  close?: (...args: unknown[]) => unknown
}

/**
 * Watches whether a cursor is closed before it is sent. Such a cursor forgets that it was closed. If it were sent, it
 * would open on the server and never be closed.
 *
 * Returns a function that ends the watch, and tells whether the cursor was closed.
 */
export function watchForClose(submittable: Submittable): () => boolean {
  const cursor = (submittable.cursor ?? submittable) as Closeable
  const { close } = cursor
  if (close === undefined) return () => false
  let closed = false
  cursor.close = (...args) => {
    closed = true
    return close.apply(cursor, args)
  }
  return () => {
    cursor.close = close
    return closed
  }
}

/** Makes `read` and `close` of a `pg-cursor` call back in the context of each call. */
export function bindCursorCallbacks(cursor: object): void {
  const methods = cursor as Record<'read' | 'close', (...args: unknown[]) => unknown>
  if (typeof methods.read !== 'function' || typeof methods.close !== 'function') return
  for (const name of ['read', 'close'] as const) {
    const method = methods[name]
    methods[name] = (...args) => method.apply(cursor, args.map(inThisContext))
  }
}
