/** The options of a session. */

import type { Ladder } from '../routing/ladder.js'
import type { WritePolicy } from '../routing/write-policy.js'
import { ANYTHING, CALLBACK, FLAG, GUARANTEE, LADDER, WRITE_POLICY } from '../support/kinds.js'
import type { Kinds } from '../support/options.js'
import type { Guarantee } from '../token/history.js'
import type { RequestFacts } from './request-needs.js'

export interface SessionOptions {
  /**
   * The id of the user or tenant. Tokens are bound to it, and tokens of other users are refused.
   *
   * A known user may have written on another device. So Tidemark asks the token store for the user's position. If the
   * store does not know the user, Tidemark asks the primary for the primary's position. Without a store, it does so
   * only if the user has no acceptable token. The first read then goes to a server that has reached this position.
   *
   * Without a user, every genuine token counts, whichever user it is bound to: see {@link Session.identify}.
   */
  readonly user?: string | undefined
  /**
   * The network address that the user's request came from. When too many reads want to use the primary, they take
   * turns: by user, or by address if the user is not known. A function is called only when the address is needed.
   * Default: without a user, each session takes turns for itself.
   */
  readonly address?: string | (() => string | undefined) | undefined
  /** @internal @deprecated Has no effect. */
  readonly device?: (() => string) | undefined
  /** Default: the database's, which is `read-your-writes` unless it is configured. */
  readonly guarantee?: Guarantee | undefined
  /** The ladder of this session's reads. Default: the database's. */
  readonly ladder?: Ladder | undefined
  /** The policy of this session's writes. `COMMITTED` also skips commit wait, for a bulk job. Default: the database's. */
  readonly writePolicy?: WritePolicy | undefined
  /**
   * @internal Marks a session of Tidemark itself, not of a user. Its reads publish no events and are not counted.
   * Default false.
   */
  readonly quiet?: boolean | undefined
  /** @internal The request that the session serves. */
  readonly request?: RequestFacts | undefined
}

export const SESSION_OPTIONS: Kinds<SessionOptions> = {
  // "[object Object]" is what becomes of an object that is made a text. It is the same for all users.
  user: {
    expected: 'the id of a user as a text, or left out when nobody is known',
    fits: user => typeof user === 'string' && user !== '' && !/^\[object \w+\]$/.test(user),
  },
  address: {
    expected: 'an address as a text, or a function that returns one',
    fits: value => typeof value === 'string' || typeof value === 'function',
  },
  device: CALLBACK,
  guarantee: GUARANTEE,
  ladder: LADDER,
  writePolicy: WRITE_POLICY,
  quiet: FLAG,
  request: ANYTHING,
}
