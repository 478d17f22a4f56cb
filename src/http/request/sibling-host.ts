/** Notices a write from a page on another host of the same site. That host does not get a cookie without a domain. */
import type { HeaderReader } from '../protocol/headers.ts'

/** The warning for a request that wrote. `undefined`: its page is on this host, or on another site. */
export function siblingHostWarning(request: HeaderReader): string | undefined {
  const relation = request.get('Sec-Fetch-Site')
  // Browsers send this header only over TLS and to localhost. Without it, the names decide.
  if (relation !== null && relation !== 'same-site') return undefined

  const page = hostnameOf(request.get('Origin') ?? '')
  if (page === undefined) return undefined
  const own = hostnameOf(`http://${request.get('X-Forwarded-Host') ?? request.get('Host') ?? ''}`)
  if (page === own) return undefined

  const domain = commonDomain(page, own ?? '')
  if (relation === null && domain === undefined) return undefined
  return (
    `a page on ${page} wrote through another host, and only that host gets the token cookie. If the server of ${page} reads ` +
    `from this database, it can miss the write. Set the middleware's cookie.domain to ${domain ?? 'the common domain'} on ` +
    'both hosts. This is logged once'
  )
}

function hostnameOf(url: string): string | undefined {
  return URL.canParse(url) ? new URL(url).hostname.slice(-253) : undefined
}

function commonDomain(a: string, b: string): string | undefined {
  const labels = a.split('.')
  const parents = labels.slice(0, -1).map((_, i) => labels.slice(i).join('.'))
  return parents.find(domain => `.${b}`.endsWith(`.${domain}`))
}
