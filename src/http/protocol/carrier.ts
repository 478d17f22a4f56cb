/**
 * How servers and clients exchange tokens. This file uses no Node module, because browsers load it.
 *
 * A client (a browser or another HTTP client) holds a *set* of tokens, not a single one. Each issued token has its
 * own name, made from its signature. A response brings a new token and names the older tokens that the new one
 * includes. The client removes exactly those. This is known as an observed-remove set:
 *
 * - Two concurrent responses add two tokens. Neither overwrites the other, in whatever order they arrive. With a
 *   single slot, the last response would win. If it did not know of the other request's write, that write would be
 *   forgotten.
 * - A removal is always safe, even when it arrives late, twice or from a cache. The response that removes a token
 *   also brings the token that includes it, and the content under a name never changes.
 */
import { includesHistory, isHidden } from '../../modes/sessions/token/history.ts'
import { MAX_TOKEN_LENGTH, readLayout, type TokenContent } from '../../modes/sessions/token/layout.ts'

/** The request and response header that carries tokens, for clients without cookies. Commas separate several tokens. */
export const TOKEN_HEADER = 'Tidemark-Token'

/** The header `Tidemark-Token-Replaces` lists the names of the tokens that the token in the same response replaces. */
export const REPLACES_SUFFIX = '-Replaces'

/**
 * The greatest number of tokens that a client holds, and that a server reads from one header. It is more than
 * the requests that a browser has in flight at the same time.
 */
export const MAX_TOKENS = 32

/**
 * The beginning of a mark, `uncertain-<name>`. A client sends the mark instead of tokens that it had to drop. A
 * server then assumes that it does not know all of the user's writes, but only if the request also has a valid token.
 * Otherwise anybody could direct reads to the primary with such a mark.
 */
export const UNCERTAIN_PREFIX = 'uncertain-'

/** Whether the text is a mark for dropped tokens. See {@link UNCERTAIN_PREFIX}. */
export function isMark(text: string): boolean {
  return text.startsWith(UNCERTAIN_PREFIX)
}

/** The length of a token's name, in characters. */
export const NAME_LENGTH = 8
/** The form of a token, as a part of a regular expression. */
export const TOKEN_PATTERN = `[\\w-]{${NAME_LENGTH},${MAX_TOKEN_LENGTH}}`
const TOKEN_TEXT = new RegExp(`^${TOKEN_PATTERN}$`)

/** Whether the text has the form of a token or of a mark for dropped tokens. */
export function isTokenText(text: string): boolean {
  return TOKEN_TEXT.test(text)
}

/** The name of a token: the last 48 bits of its signature, which differ from token to token. It is valid in a cookie's name. */
export function tokenName(token: string): string {
  return token.slice(-NAME_LENGTH)
}

/** The items of a comma-separated header, without empty ones. */
export function listItems(value: string | null): string[] {
  const items = value?.split(',').map(item => item.trim()) ?? []
  return items.filter(item => item !== '')
}

/** Decodes a token without checking its signature. `undefined` when it is not a valid token. */
export function readToken(token: string): TokenContent | undefined {
  if (!isTokenText(token)) return undefined
  try {
    const binary = atob(token.replaceAll('-', '+').replaceAll('_', '/'))
    const bytes = new Uint8Array(binary.length)
    for (let i = 0; i < bytes.length; i++) bytes[i] = binary.charCodeAt(i)
    return readLayout(bytes)
  } catch {
    return undefined
  }
}

/**
 * Whether both tokens are signed with the same key and bound to the same user, or both to no user. Then a
 * server that accepts one accepts the other.
 */
export function sameAudience(a: TokenContent, b: TokenContent): boolean {
  return sameBytes(a.keyId, b.keyId) && sameBytes(a.binding, b.binding)
}

/**
 * Whether a client can drop the token `old`, because it keeps the token `stays`, which includes the same
 * writes.
 *
 * - An uncertain token stands for a write whose position is not known. A client never drops it by itself,
 *   because `stays` may stand for another such write. Only the response to a request that brought the token may
 *   remove it.
 * - A token may say "some position of this history" (`MAX_OFFSET`). That does not include the exact position in
 *   `old`: see {@link isHidden}.
 */
export function isIncluded(old: TokenContent, stays: TokenContent): boolean {
  return !old.history.uncertain && includesHistory(stays.history, old.history) && !isHidden(old.history, stays.history)
}

/**
 * Whether `old` is bound to a user and `issued` is not bound to the same one. `false` when they are signed with
 * different keys, because their bindings cannot be compared then.
 */
export function isOfAnotherUser(old: TokenContent, issued: TokenContent): boolean {
  return old.binding !== undefined && sameBytes(old.keyId, issued.keyId) && !sameBytes(old.binding, issued.binding)
}

function sameBytes(a: Uint8Array | undefined, b: Uint8Array | undefined): boolean {
  return a?.length === b?.length && (a?.every((byte, i) => byte === b?.[i]) ?? true)
}
