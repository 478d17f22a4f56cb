import { expect, test } from 'vitest'
import { newOptionsCalls } from '../../../../test/support/options-calls.ts'
import { notReady, primary, replica, stale } from '../../../index.ts'

function fail(): never {
  throw new Error('failed')
}

test.each([
  ['returns', () => 'done', 'done'],
  ['throws', fail, 'failed'],
  ['resolves', async () => 'done', 'done'],
  ['rejects', async () => fail(), 'failed'],
])('later work loses an opt-out once the function %s', async (_how, end, expected) => {
  const { withOptions, currentCall } = newOptionsCalls()
  const guarantee = () => currentCall()!.options.guarantee
  const seen: unknown[] = []

  const run = async () =>
    withOptions({ guarantee: 'eventual' }, () => {
      seen.push(guarantee(), new Promise(setImmediate).then(guarantee))
      return end()
    })

  expect(await run().catch(error => error.message)).toBe(expected)
  expect(await Promise.all(seen)).toEqual(['eventual', undefined])
})

test.each([
  [['eventual', undefined], 'eventual'],
  [['latest', 'eventual'], 'eventual'],
  [['eventual', 'read-your-writes'], 'read-your-writes'],
  [['read-your-writes', 'eventual'], 'eventual'],
  [['read-your-writes', 'latest'], 'latest'],
  [['latest', 'read-your-writes'], 'latest'],
  [['latest', 'eventual', 'read-your-writes'], 'latest'],
] as const)('the nested guarantees %j give %s', (guarantees, expected) => {
  const { withOptions, currentCall } = newOptionsCalls()
  const nest = ([guarantee, ...inner]) =>
    withOptions({ guarantee }, () => (inner.length > 0 ? nest(inner) : currentCall()!.options.guarantee))

  expect(nest(guarantees)).toBe(expected)
})

test.each([
  ['no guarantee', {}, {}, ['primary']],
  ['an opt-in', { guarantee: 'read-your-writes' }, {}, ['primary']],
  ['latest', { guarantee: 'latest' }, {}, ['replica', 'primary']],
  ['an opt-out', { guarantee: 'eventual' }, {}, undefined],
  ['a ladder', { ladder: [replica()] }, {}, ['replica']],
  ["a query's own ladder", { ladder: [replica()] }, { ladder: [primary()] }, ['primary']],
  ['a query for a replica', {}, { on: 'replica' }, undefined],
] as const)('the ladder outside a session, with %s', (_name, options, own, expected) => {
  const ladder = [replica(), stale({ maxLagMs: 1_000 }), notReady()]
  const { withOptions, currentCall } = newOptionsCalls({ ladder, replacesPrimary: true })

  const completed = withOptions(options, () => currentCall()!.addTo(own))
  expect(completed.ladder?.map(({ name }) => name)).toEqual(expected)
})
