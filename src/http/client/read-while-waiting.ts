/**
 * Holds back the response of a `fetch`, without spending the caller's timeout on that.
 *
 * **The problem.** `fetch` resolves at the headers, and an abort destroys a body that has not been read to its end. A token store
 * that fails takes over a second, so a shorter timeout would destroy an answer that had arrived in time.
 *
 * **What is sound.** The body is read during the wait, as the caller would have read it, and a clone keeps what has been read.
 * The signal still ends a body that is slow. `new Response()` would not do: it loses the URL, and refuses some status lines.
 */
import { systemClock } from '../../core/support/clock.js'
import { settleWithin } from '../../core/support/settle-within.js'

/** A healthy store answers sooner, and the caller then gets the very object that `fetch` has returned. */
const USUAL_WAIT_MS = 20
const READ_AHEAD_BYTES = 16 * 1024 * 1024

/** Resolves to `response` or its clone, after `wait`, which must not reject. */
export async function readWhileWaiting(response: Response, wait: Promise<void>): Promise<Response> {
  if ('value' in (await settleWithin(systemClock, USUAL_WAIT_MS, () => wait))) return response
  if (!isReadable(response)) return wait.then(() => response)

  const clone = response.clone()
  // Set by `followRedirects`, where a clone does not look.
  if (response.redirected) Object.defineProperty(clone, 'redirected', { value: true })
  const reader = (response.body as ReadableStream<Uint8Array>).getReader()
  // The clone's body fails with the same error.
  readAhead(reader).catch(() => {})

  await wait
  // Not awaited, because this settles only when the clone's body has ended too.
  reader.cancel().catch(() => {})
  return clone
}

function isReadable({ body, bodyUsed }: Response): boolean {
  return body instanceof ReadableStream && !body.locked && !bodyUsed
}

async function readAhead(reader: ReadableStreamDefaultReader<Uint8Array>): Promise<void> {
  let bytes = 0
  while (bytes < READ_AHEAD_BYTES) {
    const { done, value } = await reader.read()
    if (done) return
    bytes += value.byteLength
  }
}
