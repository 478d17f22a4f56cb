/** What the token exchange needs to know of the Fetch API's `Response`. */
import { finished } from 'node:stream'

/**
 * Whether the application may still be producing the body.
 *
 * A `Response` does not say where its body comes from. But the Fetch standard makes a byte stream of a text, a buffer, a
 * blob and the answer of `fetch`. The streams that handlers write to are ordinary ones, which refuse a BYOB reader.
 * Nothing is read. A handler's own byte stream counts as complete, so a write behind it becomes a line in the log.
 */
export function isStreamed(response: Response): boolean {
  const body = openBodyOf(response)
  if (body === null) return false
  try {
    body.getReader({ mode: 'byob' }).releaseLock()
    return false
  } catch {
    return true
  }
}

/** Calls `listener` when the body has been sent or cancelled. Reads nothing. If the runtime cannot tell, calls it at once. */
export function afterBody(response: Response, listener: () => void): void {
  const body = openBodyOf(response)
  try {
    if (body === null) listener()
    else finished(body as unknown as NodeJS.ReadableStream, () => listener())
  } catch {
    listener()
  }
}

/** A body whose length is known has been produced already. */
function openBodyOf(response: Response): Response['body'] {
  return response.headers.has('Content-Length') ? null : response.body
}

/** The response itself if its headers can be changed, or else a copy. Those of `Response.redirect()` and `fetch` cannot. */
export function withMutableHeaders(response: Response): Response {
  try {
    response.headers.delete('Tidemark-Probe')
    return response
  } catch {
    // `Response.error()` has no status that a copy could have, and no client gets its headers.
    return response.status < 200 || response.bodyUsed ? response : new Response(response.body, response)
  }
}
