import { describeValue } from '../../../core/support/describe-value.ts'
import { ConfigurationError } from '../../../core/support/errors.ts'

/** A user's ID. `undefined`, `null` and `''` mean that there is no user. */
export type UserId = string | number | bigint | null | undefined

/**
 * Converts the user's id into a string. Throws {@link ConfigurationError} for a value that is no id, such as an
 * object: all objects would become the same text. Then different users would share tokens, stored positions and
 * cached values.
 */
export function userOf(user: UserId): string | undefined {
  if (user === undefined || user === null || user === '') return undefined
  if (typeof user === 'string' || typeof user === 'bigint' || Number.isSafeInteger(user)) return String(user)
  throw new ConfigurationError(
    `user must give the id of the authenticated user, as a string or a whole number, not ${describeValue(user)}; for example user: req => req.user?.id`,
  )
}
