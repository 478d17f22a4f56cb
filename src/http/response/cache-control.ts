/**
 * Keeps responses with a token out of shared caches, such as CDNs and reverse proxies. Otherwise other users would
 * get the token, too.
 *
 * - `Set-Cookie` alone does not prevent caching (RFC 9111, section 7.3): HAProxy and CloudFront store such a response
 *   and serve it to other clients.
 * - `Vary: Cookie` does not either: two clients without cookies have the same cache key.
 * - `private` does. Browsers may still cache the response as long as it allows.
 */
import type { HeaderReader, HeaderWriter } from '../protocol/headers.ts'

/** Headers that some caches obey instead of `Cache-Control` (RFC 9213), each with the value that forbids caching. */
const TARGETED = Object.entries({
  'CDN-Cache-Control': 'no-store',
  'Cloudflare-CDN-Cache-Control': 'no-store',
  'Netlify-CDN-Cache-Control': 'no-store',
  'Vercel-CDN-Cache-Control': 'no-store',
  'Surrogate-Control': 'no-store',
  'X-Accel-Expires': '0',
})

/** Whether the application has invited shared caches to store the response. `max-age` alone may be meant for browsers. */
export function isForSharedCaches(response: HeaderReader): boolean {
  const allows = (name: string, invitation: RegExp) => {
    const directives = response.get(name)?.match(DIRECTIVE) ?? []
    return directives.some(each => invitation.test(each)) && !directives.some(each => FORBIDS.test(each))
  }
  return allows('Cache-Control', INVITES) || TARGETED.some(([name]) => allows(name, INVITES_TARGET))
}

/**
 * Whether a shared cache may store the response for a time, even without an invitation (RFC 9111, sections 3.5 and 4.2.1).
 */
export function isCacheable(request: HeaderReader, response: HeaderReader): boolean {
  const directives = response.get('Cache-Control')?.match(DIRECTIVE) ?? []
  if (request.get('Authorization') !== null || directives.some(each => FORBIDS.test(each))) return false

  const lifetime = directives.find(each => /^s-maxage\b/i.test(each)) ?? directives.find(each => /^max-age\b/i.test(each))
  return lifetime === undefined ? Date.parse(response.get('Expires') ?? '') > Date.now() : /[1-9]/.test(lifetime)
}

const FORBIDS = /^(private|no-store)$/i
const INVITES = /^(public$|s-maxage\W+0*[1-9])/i
/** `X-Accel-Expires` has only a number. */
const INVITES_TARGET = /^(public$|(s-maxage|max-age)?\W*0*[1-9])/i

/** Changes the response's headers so that no shared cache stores it. */
export function keepFromSharedCaches(response: HeaderWriter): void {
  const requested = response.get('Cache-Control')
  const allowed = withoutSharedCaches(requested)
  if (allowed !== requested) response.set('Cache-Control', allowed)
  for (const [name, value] of TARGETED) if (response.get(name) !== null) response.set(name, value)
}

/** One directive of `Cache-Control`: a name and possibly a value. A quoted value may contain commas. */
const DIRECTIVE = /[^\s,="]+(\s*=\s*("(\\.|[^"\\])*"|[^\s,]*))?/g
/**
 * Matches the directives that must be removed when a response becomes `private`. They contradict a plain
 * `private`, or only shared caches obey them. `private="…"` covers some fields only, and caches disagree about
 * its meaning.
 */
const FOR_SHARED_CACHES = /^(public|s-maxage|proxy-revalidate|private)\b/i

/** The application's `Cache-Control` value, changed so that only the client's own cache may store the response. */
export function withoutSharedCaches(value: string | null): string {
  const directives = value?.match(DIRECTIVE) ?? []
  if (value !== null && directives.some(directive => FORBIDS.test(directive))) return value
  return ['private', ...directives.filter(directive => !FOR_SHARED_CACHES.test(directive))].join(', ')
}
