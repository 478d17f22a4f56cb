import { expect, test } from 'vitest'
import { newOptionsCalls } from '../../../../test/support/options-calls.ts'
import { appliedOn, COMMITTED, ConfigurationError, primary } from '../../../index.ts'
import { optionsInTransaction } from './in-transaction.ts'

const LATEST = { guarantee: 'latest' }
const OPT_IN = { guarantee: 'read-your-writes' }
const EVENTUAL = { guarantee: 'eventual' }
const LADDER = { ladder: [primary()] }
const held = (where = 'all', options = {}) => ({ writePolicy: appliedOn(where, options) })

/** Sends a statement with the options `inside`, in a transaction that has begun with `around`. `routed`: its outcome. */
function resultOf(kind, { defaults, around = {}, inside, routed }): string {
  const { withOptions, currentCall, log, lines } = newOptionsCalls(defaults)
  try {
    withOptions(around, () => {
      const begunIn = currentCall()
      withOptions(inside, () => optionsInTransaction({}, { kind, call: currentCall(), begunIn, routed }, log))
    })
  } catch (error) {
    if (error instanceof ConfigurationError) return 'fails'
    throw error
  }
  return lines.length > 0 ? 'is logged' : 'runs'
}

test.each([
  ['a new policy', 'fails', { inside: held() }],
  ["the transaction's policy again", 'runs', { around: held(), inside: held() }],
  ["the database's policy again", 'runs', { defaults: held(), inside: held() }],
  ['a policy for other servers', 'fails', { around: held(), inside: held('any') }],
  ['a policy with another timeout', 'fails', { around: held(), inside: held('all', { timeoutMs: 7 }) }],
  ['a policy with another onTimeout', 'fails', { around: held(), inside: held('all', { onTimeout: 'return' }) }],
  ['COMMITTED in place of a policy', 'is logged', { around: held(), inside: { writePolicy: COMMITTED } }],
  ['a scope', 'runs', { around: held(), inside: { scope: 'a' } }],
  ['latest in a routed transaction', 'is logged', { inside: LATEST, routed: OPT_IN }],
])('a write with %s %s', (_name, expected, row) => {
  expect(resultOf('write', row)).toBe(expected)
})

test.each([
  ['latest in a routed transaction', 'fails', { inside: LATEST, routed: OPT_IN }],
  ['latest in a transaction that has it', 'runs', { inside: LATEST, routed: LATEST }],
  ['latest on the primary', 'is logged', { inside: LATEST }],
  ['an opt-out', 'is logged', { inside: EVENTUAL, routed: OPT_IN }],
  ['an opt-in after an opt-out', 'fails', { around: EVENTUAL, inside: OPT_IN, routed: EVENTUAL }],
  ['an opt-in after a stale rung', 'is logged', { inside: OPT_IN, routed: EVENTUAL }],
  ['an opt-in under commit wait', 'runs', { inside: OPT_IN, routed: { guarantee: 'commit-wait' } }],
  ['an opt-in on the primary', 'is logged', { inside: OPT_IN }],
  ['a new ladder', 'is logged', { inside: LADDER }],
  ["the transaction's ladder again", 'runs', { around: LADDER, inside: LADDER }],
  ['a scope in a routed transaction', 'is logged', { inside: { scope: 'a' }, routed: OPT_IN }],
  ['a new policy', 'is logged', { inside: held() }],
])('a read with %s %s', (_name, expected, row) => {
  expect(resultOf('read', row)).toBe(expected)
})
