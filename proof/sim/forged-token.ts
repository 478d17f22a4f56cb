/** Forges tokens. Routers must refuse them. */
import type { RequestStep } from './schedule.ts'

/** A genuine token from a response. */
export interface IssuedToken {
  readonly text: string
  readonly user: string | undefined
}

/** Forges a token from genuine ones. `undefined` if there is no suitable token yet. */
export function forge(
  how: NonNullable<RequestStep['forged']>,
  issued: readonly IssuedToken[],
  user: string | undefined,
): string | undefined {
  if (how === 'of-another-user') {
    // Without a known user, a router accepts a token that is bound to any user. So this is no forgery then.
    return user === undefined ? undefined : issued.findLast(token => token.user !== undefined && token.user !== user)?.text
  }
  const text = issued.at(-1)?.text
  if (text === undefined) return undefined
  if (how === 'cut') return text.slice(0, -12)
  // Changes a character of the signature, so that the token gets another name in the client's set.
  const at = text.length - 6
  return text.slice(0, at) + (text[at] === 'A' ? 'B' : 'A') + text.slice(at + 1)
}
