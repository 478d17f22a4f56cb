/**
 * A program that chooses no mode gets `latest`, the only guarantee that is right for every client and every writer.
 *
 * `preset`, `ladder` and `regions` choose sessions, because they describe how to serve a user whose write a replica lacks.
 */
import type { DatabaseConfig } from '../../core/database/database-config.js'
import type { Guarantee } from '../../core/token/history.js'

type ModeOptions = Pick<DatabaseConfig, 'guarantee' | 'preset' | 'ladder' | 'secret'> & {
  readonly regions?: unknown
  readonly store?: unknown
}

const CHOICES =
  "so the guarantee is latest: every read sees every commit, and the primary serves while the replicas lag. Set guarantee: 'read-your-writes' to use sessions, or guarantee: 'latest' if no process or route relies on tokens"

export function usesDefaultGuarantee({ guarantee, preset, ladder, regions }: ModeOptions): boolean {
  return [guarantee, preset, ladder, regions].every(option => option === undefined)
}

export function guaranteeOf(config: ModeOptions): Guarantee {
  return config.guarantee ?? (usesDefaultGuarantee(config) ? 'latest' : 'read-your-writes')
}

/** Whether the program has options that only sessions need. Other processes or routes may then rely on its tokens. */
export function suggestsSessions(config: ModeOptions): boolean {
  return sessionOptionsOf(config).length > 0
}

/** The line for the log of a program that has the default, but may have meant sessions. */
export function describeChoices(config: ModeOptions): string {
  return `tidemark() has ${sessionOptionsOf(config).join(' and ')} but no guarantee, ${CHOICES}`
}

function sessionOptionsOf({ secret, store }: ModeOptions): string[] {
  return [...(secret ? ['a secret'] : []), ...(store ? ['a store'] : [])]
}
