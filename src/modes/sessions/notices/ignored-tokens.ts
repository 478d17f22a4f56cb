/** Tells the operator when a session ignores a token by a mistake of the program. Its reads may then be old in silence. */

import type { TokenRejection } from '../../../core/events/events.ts'
import type { OperatorLog } from '../../../core/events/operator-log.ts'
import { type Guarantee, isTokenless } from '../../../core/position/guarantee.ts'
import { describeValue } from '../../../core/support/describe-value.ts'
import type { SessionOptions } from '../needs/session-options.ts'

const OTHER_SECRET =
  "db.session() ignored a token that was signed with another secret, so its reads may miss that token's writes. Give all " +
  'processes of this database the same secret. Otherwise the token belongs to another database, or is forged. This is logged once'

/** A client may cause either line. So each is logged once, and shows no token and no content of an object. */
export class IgnoredTokens {
  readonly #log: OperatorLog

  constructor(log: OperatorLog) {
    this.#log = log
  }

  /** Takes note that a session with these options and this guarantee has refused `token`. */
  note(token: unknown, reason: TokenRejection, options: SessionOptions, guarantee: Guarantee): void {
    if (typeof token !== 'string' && token != null) {
      this.#log.once(
        'token-type',
        () =>
          `db.session() got ${describeValue(token)} instead of a token, and ignored it. It expects the string from ` +
          'session.token(), or a list of them. Options are the second argument: db.session(undefined, options). This is logged once',
      )
    }

    // The middleware always passes `address`, even an undefined one. Its clients also bring the cookies of a site's
    // other databases, and that is no mistake.
    if (reason === 'unknown-key' && !isTokenless(guarantee) && !('address' in options)) {
      this.#log.once('token-secret', OTHER_SECRET)
    }
  }
}
