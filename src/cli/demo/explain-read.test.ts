import { expect, test } from 'vitest'
import type { Outcome } from '../../core/events/outcome.ts'
import { quorum } from '../../modes/quorum/quorum.ts'
import { sticky } from '../../modes/strategies/sticky.ts'
import { explainRead } from './explain-read.ts'

const token = { timeline: '7/1', offset: 160, text: '0/A0' }
const ON_REPLICA: Outcome = {
  node: 'db-2',
  rung: 'replica',
  fallback: undefined,
  wait: undefined,
  waitedMs: 0,
  guarantee: 'read-your-writes',
  possiblyLost: false,
  stalenessMs: 0,
  tooOld: false,
  reroutes: 0,
}
const ON_PRIMARY: Outcome = { ...ON_REPLICA, node: 'db-1', rung: 'primary', fallback: 'behind', reason: 'behind' }

test.each<[string, Outcome]>([
  ['because it had reached her token (0/A0).', ON_REPLICA],
  ['because it reached her token (0/A0) after a wait of 40 ms.', { ...ON_REPLICA, wait: 'succeeded', waitedMs: 40 }],
  ['because no replica was known to have reached her token (0/A0).', ON_PRIMARY],
  ['because no replica reached her token (0/A0) within 50 ms.', { ...ON_PRIMARY, wait: 'timed-out', waitedMs: 50 }],
  ['because no replica is usable.', { ...ON_PRIMARY, reason: 'no-replica' }],
  ['because sticky reads keep her there', { ...ON_PRIMARY, rung: sticky().name, reason: 'requested' }],
  ['because no server in the majority', { ...ON_REPLICA, rung: quorum().name }],
  ['because the failover may have lost', { ...ON_PRIMARY, possiblyLost: true }],
  ['The session cache answered', { ...ON_REPLICA, node: 'session-cache' }],
])('with sessions, the outcome decides the sentence: %s', (expected, outcome) => {
  expect(explainRead('tidemark', { node: outcome.node, outcome, token }, 'db-1')).toContain(expected)
})

test.each([
  ['any replica', { node: 'db-2' }, /^Replica db-2 .* picked at random/],
  ['any replica', { node: 'db-1' }, /^The primary db-1 .* no replica is left/],
  ['primary', { node: 'db-1' }, /never uses a replica/],
  ['commit wait', { node: 'db-2', outcome: ON_REPLICA, token }, /had reached the last acknowledged commit/],
  ['tidemark', { node: 'db-2', outcome: ON_REPLICA }, /she had no write that it lacked/],
] as const)('a read that no token has routed gets another reason (%s, %#)', (policy, route, expected) => {
  expect(explainRead(policy, route, 'db-1')).toMatch(expected)
})
