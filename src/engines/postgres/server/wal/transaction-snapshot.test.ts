import { expect, test } from 'vitest'
import { endedBetween, parseSnapshot } from './transaction-snapshot.ts'

const ended = (before: string, after: string) => endedBetween(parseSnapshot(before), parseSnapshot(after))

test('a transaction has ended if it was open or had not begun, and is no longer listed', () => {
  expect(ended('10:14:10,12', '12:17:12,15')).toEqual([10, 14, 16])
})

test('ids wrap around at 32 bits', () => {
  expect(ended('4294967294:4294967295:4294967294', '4294967300:4294967300:')).toEqual([4_294_967_294, 4_294_967_295, 0, 1, 2, 3])
})

test('too many transactions, or snapshots in the wrong order, give no list', () => {
  expect([ended('1:1:', '99999:99999:'), ended('9:9:', '8:8:')]).toEqual([undefined, undefined])
})
