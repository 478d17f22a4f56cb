/**
 * Finds a request's credentials by the pattern of their names, in its headers and its query. Many APIs have a name of
 * their own, such as `X-Redmine-API-Key`, `PRIVATE-TOKEN` or `?key=`. A gateway may check the login itself, and pass on only
 * the user, as in `X-Forwarded-User`. Those names need their hyphen, since `?user=` and `?user_id=` are mostly filters.
 *
 * The two mistakes differ in cost. A credential that is overlooked lets a client miss its write. A name that is taken for
 * a credential costs one read on the primary. So the pattern is wide, and its exceptions are narrow.
 *
 * The middlewares in `examples/proxy-tokens` have the same two patterns.
 */
import type { HeaderReader } from '../protocol/headers.ts'

const CREDENTIAL =
  /auth(?!or(?!i[sz]))|token(?!s)|key(?!s|word)|secret|passw|credential|signature|session|bearer|jwt|(forwarded|remote)-(user|email)$|-user-?(id|info)$|-oidc-|client-principal/i
/** Names of browsers and platforms, guards against forgery, cursors, and keys of data. */
const NO_LOGIN =
  /^(sec|tidemark|x-vercel)-|[cx]srf|captcha|idempoten|(\b|_)(next|prev|(next|prev)?page|pagination|continuation|cursor|sync|start|sort|cache)[-_]?(token|key)/i

/** For headers that cannot list their names. */
const USUAL_HEADERS: readonly string[] = ['X-API-Key', 'API-Key', 'ApiKey', 'X-Auth-Token', 'X-Access-Token']

/** Returns the value of one credential. `undefined`: the request has none but cookies. */
export type CredentialFinder = (headers: HeaderReader, url: string | undefined) => string | undefined

/** `named`: only these headers count. `tokenHeader` carries Tidemark's own tokens, which anybody can forge. */
export function credentialFinder(named: readonly string[] | undefined, tokenHeader: string): CredentialFinder {
  if (named !== undefined) return headers => firstValue(headers, named, () => true)
  const own = tokenHeader.toLowerCase()
  const isCredential = (name: string) => CREDENTIAL.test(name) && !NO_LOGIN.test(name) && name.toLowerCase() !== own
  return (headers, url) => {
    const found = headers.get('Authorization') || firstValue(headers, headers.keys?.() ?? USUAL_HEADERS, isCredential)
    if (found !== undefined || !url?.includes('?')) return found
    for (const [name, value] of new URLSearchParams(url.slice(url.indexOf('?')))) if (value && isCredential(name)) return value
    return undefined
  }
}

function firstValue(headers: HeaderReader, names: Iterable<string>, counts: (name: string) => boolean): string | undefined {
  for (const name of names) {
    const value = counts(name) && headers.get(name)
    if (value) return value
  }
  return undefined
}
