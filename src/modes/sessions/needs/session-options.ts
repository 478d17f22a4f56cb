/** The options of a session. */

import type { Guarantee } from '../../../core/position/guarantee.ts'
import type { Ladder } from '../../../core/routing/ladder.ts'
import type { WritePolicy } from '../../../core/seam/write-policy.ts'
import { ANYTHING, FLAG, GUARANTEE, LADDER, WRITE_POLICY } from '../../../core/support/kinds.ts'
import type { Kinds } from '../../../core/support/options.ts'
import type { RequestFacts } from './request-needs.ts'

export interface SessionOptions {
  /**
   * The ID of the user or tenant, as a string or an integer. Tokens are bound to it, and other users' tokens are rejected.
   * While the primary is available, reads still see the writes of such a token, so a client misses none after a change of user.
   *
   * Because the user may have written on another device, Tidemark looks up the user's position in the token store. It uses
   * the primary's current position instead if the store has no entry, or if there is neither a store nor a valid token.
   * The first read goes to a server that has reached that position.
   *
   * Without a user, the session accepts any validly signed token: see {@link Session.identify}.
   */
  readonly user?: string | number | bigint | undefined
  /**
   * The client's network address. When reads queue for the primary, Tidemark shares its capacity fairly among users, or among
   * addresses if the user is unknown. A function is called only when the address is needed. Without a user or an address,
   * each session counts as a separate client.
   */
  readonly address?: string | (() => string | undefined) | undefined
  /** Which writes this session's reads must see. Default: the database's `guarantee`. */
  readonly guarantee?: Guarantee | undefined
  /** The routing strategy for this session's reads. Default: the database's `ladder`. */
  readonly ladder?: Ladder | undefined
  /**
   * When this session's writes are acknowledged. `COMMITTED` also skips commit wait, which suits a bulk job.
   * Default: the database's `writePolicy`.
   */
  readonly writePolicy?: WritePolicy | undefined
  /**
   * @internal Marks a session of Tidemark itself, not of a user. Its reads publish no events and are not counted.
   * Default false.
   */
  readonly quiet?: boolean | undefined
  /** @internal The request that the session serves. */
  readonly request?: RequestFacts | undefined
  /** @internal Says whether the client is known to have got its token with this issue time from `region`. */
  readonly issuers?: { wasIssuedIn(region: string, issuedAt: number): boolean } | undefined
}

export const SESSION_OPTIONS: Kinds<SessionOptions> = {
  user: {
    expected: 'the id of a user, as a string or an integer (omit it for an anonymous session)',
    // An object that was converted to a string, such as "[object Object]", would be the same ID for all users.
    fits: user =>
      typeof user === 'string'
        ? user !== '' && !/^\[object \w+\]$/.test(user)
        : typeof user === 'bigint' || Number.isSafeInteger(user),
  },
  address: {
    expected: 'an address as a string, or a function that returns one',
    fits: value => typeof value === 'string' || typeof value === 'function',
  },
  guarantee: GUARANTEE,
  ladder: LADDER,
  writePolicy: WRITE_POLICY,
  quiet: FLAG,
  request: ANYTHING,
  issuers: ANYTHING,
}
