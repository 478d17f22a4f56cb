/** For tools that explain a cookie's value, which a person has copied from a browser. */

/** The stamp before the token in the cookies `last` and `seen` (`http/cookies/stamps.ts`). */
const STAMP = /^\d+-[\w-]+\./

/** The middlewares for Django and Rails cannot sign. So they set these words where Node's would set an uncertain token. */
const UNSIGNED_FALLBACK = 'unknown-fallback'
export const UNSIGNED_OVERFLOW = 'unknown-overflow'

export function isUnsignedMarker(value: string): boolean {
  return value === UNSIGNED_FALLBACK || value === UNSIGNED_OVERFLOW
}

/** The token in the value of one of Tidemark's cookies. Any other text stays as it is. */
export function withoutStamp(value: string): string {
  return value.replace(STAMP, '')
}
