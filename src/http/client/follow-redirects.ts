/**
 * Follows redirects one by one, by the same rules as `fetch` (Fetch standard, "HTTP-redirect fetch").
 *
 * `fetch` itself has two problems here. It hides the headers of a redirect, which may bring the token of a
 * write. And it sends the token header to whatever origin the redirect names.
 */

/** Sends one request without following redirects. */
export type SendRequest = (url: URL, method: string, init: RequestInit) => Promise<Response>

interface SentRequest {
  readonly url: URL
  readonly method: string
  readonly init: RequestInit
  /** An unsent copy of the request, if `init` does not have its body. */
  readonly spare?: Request | undefined
}

const MAX_REDIRECTS = 20
const REDIRECT_STATUSES = [301, 302, 303, 307, 308]
/** Headers that identify the client. They must not go to another origin. */
const CREDENTIALS = ['Authorization', 'Proxy-Authorization', 'Cookie', 'Host']
const BODY_HEADERS = ['Content-Encoding', 'Content-Language', 'Content-Location', 'Content-Type', 'Content-Length']

/**
 * Follows redirects, beginning with the given response to the request `from`. Rejects with a `TypeError` in the
 * same cases as `fetch`.
 */
export async function followRedirects(response: Response, from: SentRequest, send: SendRequest): Promise<Response> {
  let request = from
  let current = response

  for (let redirects = 0; ; redirects++) {
    const location = locationOf(current)
    if (location === null) break
    await current.body?.cancel()

    const url = new URL(location, request.url)
    if (redirects === MAX_REDIRECTS) throw new TypeError(`more than ${MAX_REDIRECTS} redirects from ${from.url}`)
    const becomesGet = changesToGet(current.status, request.method)
    checkRedirect(request, url, becomesGet)

    const method = becomesGet ? 'GET' : request.method
    const init: RequestInit = { ...request.init, method, headers: headersFor(request, url, becomesGet), body: null }
    if (!becomesGet) init.body = request.init.body ?? (await request.spare?.blob()) ?? null

    request = { url, method, init }
    current = await send(url, method, init)
  }

  // `fetch` sets this property on a response that it was redirected to.
  if (current !== response) Object.defineProperty(current, 'redirected', { value: true })
  return current
}

function locationOf(response: Response): string | null {
  return REDIRECT_STATUSES.includes(response.status) ? response.headers.get('Location') : null
}

function changesToGet(status: number, method: string): boolean {
  if (status === 303) return method !== 'GET' && method !== 'HEAD'
  return status < 303 && method === 'POST'
}

function checkRedirect(request: SentRequest, target: URL, becomesGet: boolean): void {
  if (!/^https?:$/.test(target.protocol)) throw new TypeError(`cannot follow a redirect to ${target}, which is not HTTP`)

  if (!becomesGet && isStream(request.init.body)) {
    const remedy = 'Send the request to that URL, or pass the body as a string, Buffer or Blob'
    throw new TypeError(
      `cannot follow a redirect to ${target}: the request's body is a stream and cannot be sent again. ${remedy}`,
    )
  }
}

/** Node's `fetch` streams any async iterable. A used generator raises no error, and would be sent as an empty body. */
function isStream(body: RequestInit['body']): boolean {
  return Symbol.asyncIterator in Object(body)
}

function headersFor(request: SentRequest, target: URL, becomesGet: boolean): Headers {
  const headers = new Headers(request.init.headers)
  if (becomesGet) for (const name of BODY_HEADERS) headers.delete(name)
  if (target.origin !== request.url.origin) for (const name of CREDENTIALS) headers.delete(name)
  return headers
}
