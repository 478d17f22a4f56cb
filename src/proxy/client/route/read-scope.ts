/** Chooses what a client's next read must see. */

import { isPresent } from '../../../core/routing/fence.ts'
import type { ReadScope } from '../../../modes/scope.ts'
import type { Session } from '../../../modes/sessions/session/session.ts'
import { someTimeline } from '../../../modes/sessions/token/history.ts'
import { GUARANTEE } from '../../sql/own-settings.ts'
import type { Client } from '../state/client.ts'

/** The client's tokens, or else its `tidemark.guarantee`. A `latest` that the client has set includes every token. */
export function requestedGuarantee({ context, state, tokens }: Client): ReadScope {
  const own = state.lastValue(GUARANTEE)
  if (own === 'latest') return own
  const named = own || context.guarantee
  return tokens.session ?? (named === 'eventual' || named === 'commit-wait' ? named : 'latest')
}

/**
 * Whether the client's reads go the way of a write, with no position query. A token of another timeline may name a lost
 * write. Its read takes the way of `latest`, which finds that out and tells the client.
 */
export function readsAsWrite(client: Client): boolean {
  const requested = requestedGuarantee(client)
  if (typeof requested !== 'object' || requested.needsOf().primary !== 'only') return false
  return !knowsOtherTimeline(requested, client)
}

export function knowsOtherTimeline({ history }: Session, { context }: Client): boolean {
  return someTimeline(history, timeline => !isPresent(timeline, context.database.cluster))
}

/**
 * Whether the primary must get the deferred BEGIN before the next read on a replica. A read-only transaction with a weaker
 * guarantee than `latest` may miss commits from before its `now()` in any case, so it spares the primary that work.
 */
export function needsStartTime(client: Client): boolean {
  const { transaction } = client
  if (!transaction.lacksStart) return false
  if (transaction.mayWrite) return true

  const requested = requestedGuarantee(client)
  return (typeof requested === 'object' ? requested.needsOf().guarantee : requested) === 'latest'
}

/** What the client has asked for, or more if its transaction needs more. */
export function scopeOf(client: Client): ReadScope {
  const { context, transaction } = client
  const requested = requestedGuarantee(client)
  if (!transaction.mayWrite) return requested
  if (typeof requested === 'object' && requested.needsOf().guarantee === 'latest') return requested
  // A transaction must not write by what it has read from an old state. A token's writes may not have waited.
  return requested === 'eventual' ? context.guarantee : typeof requested === 'object' ? 'latest' : requested
}
