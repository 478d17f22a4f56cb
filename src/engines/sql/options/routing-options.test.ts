import { expect, test } from 'vitest'
import { appliedOn, COMMITTED, primary, replica, stale } from '../../../index.ts'
import { override, withoutWeakening } from './routing-options.ts'

const LADDERS = { primary: [primary()], fenced: [replica(), primary()], stale: [replica(), stale({ maxLagMs: 1_000 })] }
const POLICIES = {
  committed: COMMITTED,
  any: appliedOn('any'),
  named: appliedOn('replica-1'),
  all: appliedOn('all'),
  'all, or return': appliedOn('all', { onTimeout: 'return' }),
}
const DEFAULTS = { ladder: LADDERS.fenced, writePolicy: COMMITTED, nodeCount: 3 }

test.each([
  ['scope', []],
  ['ladder', LADDERS.primary],
  ['writePolicy', COMMITTED],
  ['guarantee', 'latest'],
])('an inner %s overrides only the same outer option, unless it is undefined', (name, value) => {
  const outer = { scope: 'a', ladder: LADDERS.stale, writePolicy: POLICIES.all, guarantee: 'eventual' } as const

  expect(override(outer, { [name]: value })).toEqual({ ...outer, [name]: value })
  expect(override(outer, { [name]: undefined })).toEqual(outer)
})

test.each([
  [{ guarantee: 'latest' }, true],
  [{ guarantee: 'read-your-writes' }, false],
  [{ guarantee: 'eventual' }, false],
  [{ scope: 'a' }, false],
] as const)('%o outlives its function: %s', (options, lasts) => {
  expect(withoutWeakening(options, DEFAULTS)).toEqual(lasts ? options : {})
})

test.each([
  ['primary', 'fenced', true],
  ['primary', 'stale', true],
  ['fenced', 'stale', true],
  ['fenced', 'fenced', false],
  ['fenced', 'primary', false],
  ['stale', 'fenced', false],
  ['stale', 'stale', false],
] as const)('a %s ladder in place of a %s one outlives its function: %s', (own, usual, lasts) => {
  const options = { ladder: LADDERS[own] }
  expect(withoutWeakening(options, { ...DEFAULTS, ladder: LADDERS[usual] })).toEqual(lasts ? options : {})
})

test.each([
  ['committed', 'committed', 3, false],
  ['committed', 'any', 3, false],
  ['any', 'committed', 3, true],
  ['any', 'named', 3, false],
  ['any', 'named', 2, true],
  ['named', 'all', 3, false],
  ['all', 'any', 3, true],
  ['all, or return', 'any', 3, false],
] as const)('the policy "%s" in place of "%s" on %i servers outlives its function: %s', (own, usual, nodeCount, lasts) => {
  const options = { writePolicy: POLICIES[own] }
  expect(withoutWeakening(options, { ...DEFAULTS, writePolicy: POLICIES[usual], nodeCount })).toEqual(lasts ? options : {})
})
