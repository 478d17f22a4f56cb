import { expect, test } from 'vitest'
import type { Guarantee } from '../../../src/core/position/guarantee.ts'
import { Traveller } from './traveller.ts'

function traveller(guarantee: Guarantee = 'read-your-writes', lost: readonly number[] = [], skipped?: number) {
  const broken: string[] = []
  const ann = new Traveller('ann', guarantee, {
    isLost: (_, number) => lost.includes(number),
    isSkippedUnseen: (_, number) => number === skipped,
    excuse: name => name !== 'region-ahead',
    complain: rule => broken.push(rule),
  })
  /** An acknowledged write, whose response has arrived. */
  const writes = (number: number, replaced: number) => {
    ann.wrote(number, replaced, false)
    ann.hasToken('token')
  }
  return { ann, broken, writes }
}

test('a read without the last write breaks a rule, unless it reports a loss', () => {
  const { ann, broken, writes } = traveller()
  writes(1, 0)
  writes(2, 1)
  ann.read('ann', 2, false)
  ann.read('ann', 1, true)
  ann.read('ann', 1, false)
  expect(broken).toEqual([])
  writes(3, 1)
  ann.read('ann', 2, false)
  expect(broken).toEqual(['own-writes-everywhere'])
})

test('a write on older rows must be reported by the next read', () => {
  const { ann, broken, writes } = traveller()
  writes(1, 0)
  writes(2, 0)
  ann.read('ann', 2, true)
  expect(broken).toEqual([])
  writes(3, 2)
  writes(4, 2)
  ann.read('ann', 4, false)
  expect(broken).toEqual(['builds-on-own-writes'])
})

test('a new device must see all earlier writes, except those that a failover has cut off', () => {
  const { ann, broken, writes } = traveller('read-your-writes', [2])
  writes(1, 0)
  writes(2, 1)
  ann.takesNewDevice()
  ann.read('ann', 1, false)
  expect(broken).toEqual([])
  ann.read('ann', 0, false)
  expect(broken).toEqual(['own-writes-everywhere'])
})

test.each([
  [true, ['own-writes-everywhere']],
  [false, []],
])("a new device is owed the report of a later loss only if its token has the write's position: %s", (isLocated, rules) => {
  const lost: number[] = []
  const { ann, broken, writes } = traveller('read-your-writes', lost)
  writes(1, 0)
  ann.takesNewDevice()
  ann.hasToken('token', isLocated)
  lost.push(1)
  ann.hasToken('token')
  ann.read('ann', 0, false)
  expect(broken).toEqual(rules)
})

test('monotonic reads hold for the keys of others, too', () => {
  const { ann, broken } = traveller('monotonic-reads')
  ann.read('bob', 4, false)
  ann.read('bob', 3, false)
  expect(broken).toEqual(['never-back'])
})

test('a write that was skipped unseen may be missed, and no later one', () => {
  const { ann, broken, writes } = traveller('monotonic-reads', [], 2)
  writes(2, 0)
  ann.read('ann', 2, false)
  ann.read('ann', 0, false)
  writes(3, 0)
  ann.read('ann', 3, false)
  expect(broken).toEqual([])
  ann.read('ann', 2, false)
  expect(broken).toEqual(['own-writes-everywhere', 'never-back'])
})
