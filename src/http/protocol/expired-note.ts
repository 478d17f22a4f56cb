/**
 * Tells another service that a part of a token is only a precaution for expired cookies (`cookies/expired-cookies.ts`).
 *
 * **The problem.** `session.token()` includes the floor for expired cookies, or is uncertain if none is known. The receiver
 * takes either for a write, and so needs the primary where the sender would have served without the floor.
 *
 * **The note** travels beside that token, and offers a replacement: the token without the floor, and the time from which the
 * receiver finds its own. It names the token that it replaces, so it never applies to a later one or to another database's.
 *
 * A mark in the token header would not do. 0.7.0 ignores a mark beside an empty token, and otherwise answers with an uncertain
 * token, which would reach the browser. Without the note, as on 0.7.0 or behind a gateway that drops it, the token is complete.
 */
import type { Session } from '../../modes/sessions/session/session.ts'
import { NAME_LENGTH, TOKEN_PATTERN, tokenName } from './carrier.ts'

export const EXPIRED_HEADER = 'Tidemark-Expired'

const NOTE = new RegExp(String.raw`^([\w-]{${NAME_LENGTH}})\.(\d{1,15})\.(${TOKEN_PATTERN})$`)

export interface NotedTokens {
  readonly tokens: readonly string[]
  /** The writes of expired cookies were acknowledged before this time, in milliseconds since 1970. 0: there are none. */
  readonly expiredBefore: number
}

/** The note for `token`, which `session.token()` has just returned. `undefined`: the token alone serves as well. */
export function expiredNoteFor(session: Session, token: string): string | undefined {
  const parts = session.clientTokens.withoutTimedFloor()
  return parts && `${tokenName(token)}.${Math.ceil(parts.before)}.${parts.token}`
}

/** Replaces the token that the note names. Ignores any other note. */
export function applyExpiredNote(tokens: readonly string[], note: string | null | undefined): NotedTokens {
  if (note == null) return { tokens, expiredBefore: 0 }

  const [, name, before, replacement] = NOTE.exec(note) ?? []
  const at = tokens.findIndex(token => tokenName(token) === name)
  if (at < 0 || replacement === undefined) return { tokens, expiredBefore: 0 }

  return { tokens: tokens.with(at, replacement), expiredBefore: Number(before) }
}
