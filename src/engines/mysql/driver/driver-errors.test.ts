import { expect, test } from 'vitest'
import { rerouteReasonOf } from './driver-errors.ts'

const errorPacket = (errno: number) => Object.assign(new Error('sent by a pooler'), { errno, sqlState: 'HY000' })

test.each([2003, 2013, 9001])("a read is rerouted if a replica's pooler has no server: error %i", errno => {
  expect(rerouteReasonOf(errorPacket(errno), true)).toBe('unreachable')
})

test.each([1317, 1907, 1969, 3024])('a read is not rerouted after a statement timeout: error %i', errno => {
  expect(rerouteReasonOf(errorPacket(errno), true)).toBeUndefined()
})
