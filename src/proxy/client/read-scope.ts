/** Chooses what a client's next read must see. */
import type { ReadScope } from '../../core/execution/execution-context.js'
import { GUARANTEE } from '../sql/own-settings.js'
import type { Client } from './client.js'

/** The client's tokens, or else its `tidemark.guarantee`. A `latest` that the client has set includes every token. */
export function askedGuarantee({ context, state, tokens }: Client): ReadScope {
  const own = state.lastValue(GUARANTEE)
  if (own === 'latest') return own
  const named = own || context.guarantee
  return tokens.session ?? (named === 'eventual' || named === 'commit-wait' ? named : 'latest')
}

/** What the client has asked for, or more if its transaction needs more. */
export function scopeOf(client: Client): ReadScope {
  const { context, transaction } = client
  const asked = askedGuarantee(client)
  if (!transaction.mayWrite) return asked
  if (typeof asked === 'object' && asked.needsOf().guarantee === 'latest') return asked
  // A transaction must not write by what it has read from an old state. A token's writes may not have waited.
  return asked === 'eventual' ? context.guarantee : typeof asked === 'object' ? 'latest' : asked
}
