/**
 * Carries tokens in OpenTelemetry's baggage (W3C Baggage).
 *
 * Use it when a request passes through a service that does not know Tidemark, and for queues whose messages
 * carry a trace context.
 */

import type { BaggageEntry } from '@opentelemetry/api'
import { checkDatabase } from '../../core/support/check-database.ts'
import { requirePeer } from '../../core/support/require-peer.ts'
import type { Session } from '../../modes/sessions/session/public-session.ts'
import type { Session as SessionImpl } from '../../modes/sessions/session/session.ts'
import { isTokenText, listItems, TOKEN_HEADER } from '../protocol/carrier.ts'
import { applyExpiredNote, EXPIRED_HEADER, expiredNoteFor, type NotedTokens } from '../protocol/expired-note.ts'
import { checkHeader } from '../protocol/origins.ts'

export interface BaggageOptions {
  /**
   * The token header's name as configured on the middleware. Each database needs its own. Baggage uses it in
   * lower case. Default `Tidemark-Token`.
   */
  readonly header?: string
}

export interface TokenBaggage {
  /**
   * Runs `work` with the current session's token in the baggage. The token does not cover writes that `work` itself
   * makes.
   *
   * OpenTelemetry sends baggage with every request and message that `work` sends, to any server. So `work` must not
   * call servers that should not get the token.
   */
  carry<T>(work: () => T): T
  /** The token that came with the current request or message, for `db.session(token)`. `undefined` when none came. */
  readonly token: string | undefined
}

/**
 * Carries tokens in OpenTelemetry baggage. The HTTP middleware already reads tokens from a request's baggage, so you need
 * this function only on the sending side and for queues.
 *
 * Rejects with `MissingPeerError` when `@opentelemetry/api`, an optional peer dependency, is not installed.
 * Without an OpenTelemetry SDK, nothing is carried.
 */
export async function tokenBaggage(
  db: { readonly currentSession: Session | undefined },
  { header = TOKEN_HEADER }: BaggageOptions = {},
): Promise<TokenBaggage> {
  checkDatabase('tokenBaggage()', db, 'currentSession')
  checkHeader(header, 'tokenBaggage')
  const { context, propagation } = requirePeer<typeof import('@opentelemetry/api')>('@opentelemetry/api', 'tokenBaggage()')
  const key = header.toLowerCase()
  return {
    carry(work) {
      const session = db.currentSession as SessionImpl | undefined
      if (session === undefined) return work()
      const entry: BaggageEntry = { value: session.token() }
      const baggage = (propagation.getActiveBaggage() ?? propagation.createBaggage()).setEntry(key, entry)
      const note = expiredNoteFor(session, entry.value)
      const noted = note === undefined ? baggage : baggage.setEntry(EXPIRED_HEADER.toLowerCase(), { value: note })
      return context.with(propagation.setBaggage(context.active(), noted), work)
    },
    get token() {
      return propagation.getActiveBaggage()?.getEntry(key)?.value
    },
  }
}

/** The tokens in a request's `baggage` header, which looks like this: `name=value;property, name=value`. */
export function tokensInBaggage(value: string | null, header: string): NotedTokens {
  return applyExpiredNote(valuesIn(value, header).filter(isTokenText), valuesIn(value, EXPIRED_HEADER)[0])
}

function valuesIn(value: string | null, header: string): readonly string[] {
  const prefix = `${header.toLowerCase()}=`
  if (!value?.includes(prefix)) return []
  const ours = listItems(value).filter(item => item.startsWith(prefix))
  return ours.map(item => item.slice(prefix.length).split(';')[0]!.trim())
}
