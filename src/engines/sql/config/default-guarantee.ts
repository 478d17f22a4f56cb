/**
 * A program that chooses no mode gets `latest`, the only guarantee that is right for every client and every writer. No other option
 * chooses a guarantee, and writing `latest` out changes nothing.
 */

import type { Guarantee } from '../../../core/position/guarantee.ts'
import type { DatabaseConfig } from '../../../database/database-config.ts'

type ModeOptions = Pick<DatabaseConfig, 'guarantee' | 'secret'> & { readonly store?: unknown }

const CHOICES =
  "so the guarantee is latest: every read sees every commit, and the primary serves while the replicas lag. Set guarantee: 'read-your-writes' to use sessions, or guarantee: 'latest' to keep this and hide this message"

export function guaranteeOf({ guarantee = 'latest' }: ModeOptions): Guarantee {
  return guarantee
}

/** Whether the program names no guarantee, but has options that only sessions need. */
export function suggestsSessions(config: ModeOptions): boolean {
  return config.guarantee === undefined && sessionOptionsOf(config).length > 0
}

/** The line for the log of a program that has the default, but may have meant sessions. */
export function describeChoices(config: ModeOptions): string {
  return `tidemark() has ${sessionOptionsOf(config).join(' and ')} but no guarantee, ${CHOICES}`
}

function sessionOptionsOf({ secret, store }: ModeOptions): string[] {
  return [...(secret ? ['a secret'] : []), ...(store ? ['a store'] : [])]
}
