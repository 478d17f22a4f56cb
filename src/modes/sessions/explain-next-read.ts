/**
 * Explains where the next read of a user with a given token would go. Asks no server and no token store, and changes
 * nothing.
 */

import type { Cluster } from '../../core/cluster/cluster.ts'
import type { TokenRejection } from '../../core/events/events.ts'
import { type Guarantee, isTokenless } from '../../core/position/guarantee.ts'
import type { Ladder } from '../../core/routing/ladder.ts'
import { LADDER } from '../../core/support/kinds.ts'
import { checkOptions, type Kinds } from '../../core/support/options.ts'
import type { Router } from '../../core/walk/router.ts'
import type { Regions } from '../regions/regions.ts'
import { type Explanation, explainRead } from '../strategies/explain.ts'
import { needsPrimaryForFloor, withPrimaryLast } from '../strategies/with-primary.ts'
import { fenceOf } from './fences/fence-of.ts'
import { withFloor } from './fences/floors.ts'
import { SESSION_OPTIONS } from './needs/session-options.ts'
import { ClientTokens } from './session/client-tokens.ts'
import type { SessionContext } from './session/session.ts'
import { CausalHistory } from './state/causal-history.ts'
import { userOf } from './state/user-id.ts'
import { isUnsignedMarker, withoutStamp } from './token/cookie-value.ts'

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
  readonly regions: Regions | undefined
  readonly sessions: SessionContext
  readonly ladder: Ladder
  /** How old the known state of the servers is, in milliseconds. 0 unless the process is idle. */
  readonly ageMs: number
}

/** What a session would know after it has accepted a token. */
interface Reader {
  readonly causal: CausalHistory
  readonly guarantee: Guarantee
  readonly isStored: boolean
  readonly rejection: TokenRejection | undefined
}

export function explainNextRead(token: string | undefined, options: ExplainOptions, context: ExplainContext): Explanation {
  checkOptions('explain()', options, OPTIONS)
  const { cluster, router, sessions, ageMs } = context
  const { ladder = context.ladder } = options

  const reader = readerOf(token, userOf(options.user), sessions)
  const awaitsRegion = context.regions?.assumeArrived(reader.causal)
  const fence = withFloor(fenceOf(reader.causal.here, reader.guarantee, cluster), reader, cluster, undefined)
  const explained = explainRead(router, needsPrimaryForFloor(fence, ladder) ? withPrimaryLast(ladder) : ladder, fence)

  const { rejection, guarantee, isStored } = reader
  const seconds = Math.round(ageMs / 1_000)
  const sentences = [
    rejection !== undefined && `The token is rejected (${rejection}) and treated as missing.`,
    explained.needs,
    awaitsRegion &&
      "The read also needs the user's writes from other regions, whose arrival was not queried here. If they are missing, it waits for them or goes to their region.",
    fence.floor === 'dropped' &&
      'Without a primary, it may miss rows that a redirect has seen or another user has written, so its outcome would be eventual.',
    isTokenless(guarantee) &&
      `The guarantee is ${guarantee}: the read also needs the primary's position, which was not queried here.`,
    isStored && "The user's entry in the token store was not checked.",
    ageMs > 0 && `This process is idle: the read would query the servers first. They last responded ${seconds} s ago.`,
  ]
  return { ...explained, needs: sentences.filter(Boolean).join(' ') }
}

/** `token` may also be the value of any of Tidemark's cookies. */
function readerOf(token: string | undefined, user: string | undefined, sessions: SessionContext): Reader {
  const { guarantee = 'read-your-writes', stored } = sessions
  const causal = new CausalHistory(sessions)
  const isStored = user !== undefined && stored !== undefined
  const needs = { guarantee, request: undefined, usesTokens: true }
  const tokens = new ClientTokens(sessions, { user, isStored, mayLackStored: isStored, causal, needs })

  const isMarker = token !== undefined && isUnsignedMarker(token)
  // The codec refuses a value that is not a string.
  const given = token === undefined || isMarker ? [] : [typeof token === 'string' ? withoutStamp(token) : token]
  let rejection: TokenRejection | undefined
  tokens.accept(given, {
    isDryRun: true,
    onRefused(_token, reason) {
      rejection = reason
    },
  })

  // Without a token, only the store knows the user's position, and it is not asked here.
  if (isMarker || (isStored && tokens.accepted.length === 0)) causal.doubt()
  return { causal, guarantee, isStored, rejection }
}
