import { expect, test } from 'vitest'
import { decisionObjects } from './decision-objects.ts'

test('the objects of older releases are understood', () => {
  const oids = [1_953_064_001, 1_953_064_003, 1_953_075_000, 1_954_100_021]
  expect(decisionObjects(oids).map(({ number, epoch }) => number ?? epoch)).toEqual([1, 3, 11_000, 2.001])
})

test.each([
  ['a neighbour below the range', [1_953_000_000, 1_953_064_001]],
  ['a number that no decision reaches', [1_953_064_001, 1_953_064_700]],
  ['a timeline that keeps its number', [1_954_100_020, 1_954_100_021]],
  ['too many objects', Array.from({ length: 201 }, (_, i) => 1_953_064_001 + i)],
])("with %s, all objects are the application's", (_, oids) => {
  expect(decisionObjects(oids)).toEqual([])
})
