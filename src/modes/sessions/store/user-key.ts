/** Hides user ids from shared stores. */

import { createHash } from 'node:crypto'

/**
 * The key under which shared stores keep a user: 64 hexadecimal digits (SHA-256) of the user id.
 *
 * - Any id fits a bounded column or key.
 * - Characters that a server refuses (NUL in PostgreSQL), or gives a meaning, never reach it.
 * - User ids are often mail addresses. They are not copied to another server.
 *
 * The function hashes UTF-16 code units, not UTF-8. In UTF-8 all lone surrogates become the same character, so two
 * users could get the same key.
 */
export function userKey(user: string): string {
  return createHash('sha256').update(Buffer.from(user, 'utf16le')).digest('hex')
}
