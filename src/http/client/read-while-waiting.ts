/**
 * Holds back the response of a `fetch`, without spending the caller's timeout on that.
 *
 * **The problem.** `fetch` resolves at the headers, and an abort destroys a body that has not been read to its end. A token store
 * that fails takes over a second, so a shorter timeout would destroy an answer that had arrived in time.
 *
 * **What is sound.** The body is read during the wait, as the caller would have read it. The signal still ends a body that is slow.
 */
import { systemClock } from '../../core/support/clock.js'
import { settleWithin } from '../../core/support/settle-within.js'

/** A healthy store answers sooner, and the caller then gets the very object that `fetch` has returned. */
const USUAL_WAIT_MS = 20
const READ_AHEAD_BYTES = 16 * 1024 * 1024
/** `fetch` returns higher ones too, but `new Response()` refuses them. */
const MAX_STATUS = 599

/** Resolves to `response` or an equal one, after `wait`, which must not reject. */
export async function readWhileWaiting(response: Response, wait: Promise<void>): Promise<Response> {
  if ('value' in (await settleWithin(systemClock, USUAL_WAIT_MS, () => wait))) return response

  const held = readAhead(response)
  await wait
  return held
}

function readAhead(response: Response): Response {
  const { body, status, statusText, headers, url, type, redirected } = response
  if (!(body instanceof ReadableStream) || response.bodyUsed || body.locked || status > MAX_STATUS) return response

  const limit = { highWaterMark: READ_AHEAD_BYTES, size: (chunk: Uint8Array) => chunk.byteLength }
  const buffer = new TransformStream<Uint8Array, Uint8Array>({}, undefined, limit)
  const copy = new Response(body.pipeThrough(buffer), { status, statusText, headers })
  return Object.defineProperties(copy, { url: { value: url }, type: { value: type }, redirected: { value: redirected } })
}
