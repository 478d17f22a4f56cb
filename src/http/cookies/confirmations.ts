/**
 * Remembers the token that a lapsed browser should have received in its `seen` cookie (`lasting-cookies.ts`).
 *
 * A cacheable response must not set that cookie, a streamed page reads after its headers, and a server that renders pages
 * may drop the cookie. Without this memory, each of that browser's requests would need the primary, for up to 400 days.
 *
 * An entry is sound for the same reason as the cookie: it counts only for the same stamps, and every later token changes
 * a stamp. An evicted entry, or another process, only costs one more position query.
 */
import { hash } from 'node:crypto'
import type { Session } from '../../core/session/session.js'
import { RecentMap } from '../../core/support/recent-map.js'
import type { TokenCodec } from '../../core/token/codec.js'
import type { Received } from '../response/token-headers.js'

const MAX_BROWSERS = 10_000

const ofDatabases = new WeakMap<TokenCodec, RecentMap<string, string>>()

/** The tokens by {@link confirmationKey}. All mounts of one database share them. */
export function confirmationsOf({ codec }: Session): RecentMap<string, string> {
  const confirmations = ofDatabases.get(codec) ?? new RecentMap<string, string>(MAX_BROWSERS)
  ofDatabases.set(codec, confirmations)
  return confirmations
}

/** `undefined`: a stamp is missing, so the key would not reveal a later write. */
export function confirmationKey(session: Session, { lasting, tokens }: Received): string | undefined {
  const stamps = lasting.stampsOf(session)
  return stamps.includes('') ? undefined : hash('sha256', `${stamps}\n${tokens}\n${session.user}`, 'base64')
}
