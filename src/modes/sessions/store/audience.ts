/** The argument of `db.shareWrites()`. */

import { describeValue } from '../../../core/support/describe-value.ts'
import { ConfigurationError } from '../../../core/support/errors.ts'
import { checkOptions, type Kind, type Kinds } from '../../../core/support/options.ts'
import { SESSION_OPTIONS } from '../needs/session-options.ts'
import { OBJECT_NAME } from './object-name.ts'
import { keyOfObject } from './shared-writes.ts'

/** Who must see a write, besides its author. Each list may have up to 10,000 entries. */
export interface Audience {
  /** The ids of users, as the middleware's option `user` or `identify()` gives them. Their next requests see the write. */
  readonly users?: readonly (string | number | bigint)[] | undefined
  /** Names of your choice, such as `document:12`. Sessions see the write after `includeWritesTo()` with the same name. */
  readonly objects?: readonly string[] | undefined
}

export const SHARES_IN_REGIONS = "shareWrites() does not work with several writable regions. Send the readers the writer's token"

const MAX_ENTRIES = 10_000

function listOf(what: string, entry: Kind, remedy: string): Kind {
  const misfit = (list: readonly unknown[]) => list.findIndex(each => !entry.fits(each))
  return {
    expected: `a list of at most ${MAX_ENTRIES} ${what}`,
    fits: value => Array.isArray(value) && value.length <= MAX_ENTRIES && misfit(value) < 0,
    found(value) {
      if (!Array.isArray(value)) return describeValue(value)
      if (value.length > MAX_ENTRIES) return `a list of ${value.length}. ${remedy}`
      return `a list with ${describeValue(value[misfit(value)])}`
    },
  }
}

const AUDIENCE: Kinds<Audience> = {
  users: listOf('user ids (strings or integers)', SESSION_OPTIONS.user, 'Name an object that they all read instead'),
  objects: listOf("names such as 'document:12'", OBJECT_NAME, 'Name what contains them instead, such as their folder'),
}

/** The token store's keys for `audience`. Throws {@link ConfigurationError} if it is invalid. */
export function keysOf(audience: Audience): string[] {
  checkOptions('shareWrites()', audience, AUDIENCE)
  const { users, objects } = audience
  if (users === undefined && objects === undefined) {
    throw new ConfigurationError("shareWrites() needs users or objects, as in { users: [7], objects: ['document:12'] }")
  }

  return [...new Set([...(users ?? []).map(String), ...(objects ?? []).map(keyOfObject)])]
}
