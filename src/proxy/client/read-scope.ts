/** Chooses what a client's next read must see. */
import type { ReadScope } from '../../core/execution/execution-context.js'
import { GUARANTEE } from '../sql/own-settings.js'
import type { Client } from './client.js'

/** The client's tokens, or else its `tidemark.guarantee`. */
export function askedGuarantee({ context, state, tokens }: Client): ReadScope {
  const named = state.lastValue(GUARANTEE) || context.guarantee
  return tokens.session ?? (named === 'eventual' || named === 'commit-wait' ? named : 'latest')
}

/** What the client has asked for, or more if its transaction needs more. */
export function scopeOf(client: Client): ReadScope {
  const { context, transaction, servers } = client
  const asked = askedGuarantee(client)
  if (!transaction.canMove) return asked
  const { lastRead } = transaction
  // Only `latest` includes all that another server has shown.
  if (lastRead !== undefined && (lastRead === servers.primary || lastRead.isClosed)) return 'latest'
  if (!transaction.mayWrite) return asked
  // A transaction must not write by what it has read from an old state. A token's writes may not have waited.
  return asked === 'eventual' ? context.guarantee : typeof asked === 'object' ? 'latest' : asked
}
