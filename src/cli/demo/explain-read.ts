import type { Outcome } from '../../core/events/outcome.ts'
import { PRIMARY_REASONS } from '../../core/events/primary-reason.ts'
import { SESSION_CACHE } from '../../core/walk/outcome-of.ts'
import { duration } from '../format.ts'
import type { ReadRoute } from './policies/policies.ts'
import type { PolicyName } from './policies/scoreboard.ts'

/** Says in one sentence which server answered the author's read, and why. `primary`: the name of the current primary. */
export function explainRead(policy: PolicyName, route: ReadRoute, primary: string): string {
  if (route.node === SESSION_CACHE) {
    return 'The session cache answered her last read, because no replica was known to have reached her token.'
  }

  const onPrimary = route.node === primary
  const server = onPrimary ? `The primary ${route.node}` : `Replica ${route.node}`
  return `${server} answered her last read, because ${reasonFor(policy, route, onPrimary)}.`
}

function reasonFor(policy: PolicyName, { outcome, token }: ReadRoute, onPrimary: boolean): string {
  if (policy === 'primary') return 'this mode never uses a replica'
  if (outcome === undefined) return onPrimary ? 'no replica is left' : 'it was picked at random, whatever its position'

  if (outcome.possiblyLost) return 'the failover may have lost one of her writes'
  if (outcome.rung.startsWith('quorum')) return 'no server in the majority that responded was further ahead'

  if (policy === 'commit wait' || policy === 'latest') return reasonOf(outcome, 'the last acknowledged commit')
  if (token !== undefined) return reasonOf(outcome, `her token (${token.text})`)
  return outcome.reason === undefined ? 'she had no write that it lacked' : PRIMARY_REASONS[outcome.reason]
}

/** `required`: names the position that the read had to see. */
function reasonOf({ rung, reason, wait, waitedMs }: Outcome, required: string): string {
  if (rung === 'sticky') return `sticky reads keep her there until every replica has reached ${required}`

  if (reason === undefined) {
    return wait === 'succeeded' ? `it reached ${required} after a wait of ${duration(waitedMs)}` : `it had reached ${required}`
  }
  if (reason !== 'behind') return PRIMARY_REASONS[reason]

  if (wait === 'timed-out') return `no replica reached ${required} within ${duration(waitedMs)}`
  return `no replica was known to have reached ${required}`
}
