/**
 * Explains where the next read of a user with a given token would go. Asks no server and no token store, and changes
 * nothing.
 */

import type { Cluster } from '../cluster/cluster.js'
import { type Explanation, explainRead } from '../routing/explain.js'
import { fenceOf } from '../routing/fence.js'
import type { Ladder } from '../routing/ladder.js'
import type { Router } from '../routing/router.js'
import { SESSION_OPTIONS } from '../session/session-options.js'
import { userOf } from '../session/user-id.js'
import { LADDER } from '../support/kinds.js'
import { checkOptions, type Kinds } from '../support/options.js'
import type { TokenCodec } from '../token/codec.js'
import { isUnsignedMarker, withoutStamp } from '../token/cookie-value.js'
import { EMPTY_HISTORY, type Guarantee, type History, isTokenless, UNCERTAIN_HISTORY } from '../token/history.js'
import { TokenRejectedError } from '../token/layout.js'

export interface ExplainOptions {
  /** The ID of the user that the token is bound to. */
  readonly user?: string | number | bigint | undefined
  /** The routing strategy to explain. Default: the database's `ladder`. */
  readonly ladder?: Ladder
}

const OPTIONS: Kinds<ExplainOptions> = { user: SESSION_OPTIONS.user, ladder: LADDER }

export interface ExplainContext {
  readonly cluster: Cluster
  readonly router: Router
  readonly codec: TokenCodec
  readonly ladder: Ladder
  readonly guarantee: Guarantee | undefined
  readonly hasStore: boolean
  /** How old the known state of the servers is, in milliseconds. 0 unless the process is idle. */
  readonly ageMs: number
}

export function explainNextRead(token: string | undefined, options: ExplainOptions, context: ExplainContext): Explanation {
  checkOptions('explain()', options, OPTIONS)
  const { cluster, router, codec, guarantee = 'read-your-writes', hasStore, ageMs } = context
  const { ladder = context.ladder } = options
  const user = userOf(options.user)
  let history = user === undefined ? EMPTY_HISTORY : UNCERTAIN_HISTORY
  let rejected = ''
  try {
    if (token !== undefined) history = historyOf(token, user, codec)
  } catch (error) {
    if (!(error instanceof TokenRejectedError)) throw error
    rejected = `The token is rejected (${error.reason}) and treated as missing. `
  }
  const explained = explainRead(router, ladder, fenceOf(history, guarantee, cluster))
  const unchecked = user === undefined || !hasStore ? '' : " The user's entry in the token store was not checked."
  const seconds = Math.round(ageMs / 1_000)
  const idle =
    ageMs === 0 ? '' : ` This process is idle: the read would query the servers first. They last responded ${seconds} s ago.`
  const latest = isTokenless(guarantee)
    ? ` The guarantee is ${guarantee}: the read also needs the primary's position, which was not queried here.`
    : ''
  return { ...explained, needs: rejected + explained.needs + latest + unchecked + idle }
}

/** `token` may also be the value of any of Tidemark's cookies. The codec refuses a value that is not a string. */
function historyOf(token: string, user: string | undefined, codec: TokenCodec): History {
  if (isUnsignedMarker(token)) return UNCERTAIN_HISTORY
  return codec.decode(typeof token === 'string' ? withoutStamp(token) : token, { boundTo: user })
}
