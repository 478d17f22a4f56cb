/**
 * Follows redirects one by one, by the same rules as `fetch` (Fetch standard, "HTTP-redirect fetch").
 *
 * `fetch` itself has two problems here. It hides the headers of a redirect, which may bring the token of a
 * write. And it sends the token header to whatever origin the redirect names.
 */

/** Sends one request without following redirects. */
export type SendRequest = (url: URL, method: string, init: RequestInit) => Promise<Response>

const MAX_REDIRECTS = 20
/** Headers that identify the client. They must not go to another origin. */
const CREDENTIALS = ['Authorization', 'Proxy-Authorization', 'Cookie', 'Host']
const OF_THE_BODY = ['Content-Encoding', 'Content-Language', 'Content-Location', 'Content-Type', 'Content-Length']

/**
 * Follows redirects, beginning with the given response to the request `from`. Rejects with a `TypeError` in the
 * same cases as `fetch`. `spare`: an unsent copy of the request, if `init` does not have its body.
 */
export async function followRedirects(
  response: Response,
  from: { readonly url: URL; readonly method: string; readonly init: RequestInit; readonly spare?: Request | undefined },
  send: SendRequest,
): Promise<Response> {
  let { url, method, init, spare } = from
  let answer = response
  for (let redirects = 0; ; redirects++) {
    const location = [301, 302, 303, 307, 308].includes(answer.status) ? answer.headers.get('Location') : null
    if (location === null) break
    await answer.body?.cancel()
    const next = new URL(location, url)
    if (redirects === MAX_REDIRECTS) throw new TypeError(`more than ${MAX_REDIRECTS} redirects from ${from.url}`)
    if (!/^https?:$/.test(next.protocol)) throw new TypeError(`cannot follow a redirect to ${next}, which is not HTTP`)
    const headers = new Headers(init.headers)
    const becomesGet = answer.status === 303 ? !/^(GET|HEAD)$/.test(method) : answer.status < 303 && method === 'POST'
    if (becomesGet) {
      method = 'GET'
      for (const name of OF_THE_BODY) headers.delete(name)
    } else if (init.body instanceof ReadableStream)
      throw new TypeError(`cannot follow a redirect to ${next}: the request's body is a stream and cannot be sent again`)
    if (next.origin !== url.origin) for (const name of CREDENTIALS) headers.delete(name)
    url = next
    init = { ...init, method, headers, body: becomesGet ? null : (init.body ?? (await spare?.blob()) ?? null) }
    spare = undefined
    answer = await send(url, method, init)
  }
  // `fetch` sets this property on a response that it was redirected to.
  if (answer !== response) Object.defineProperty(answer, 'redirected', { value: true })
  return answer
}
