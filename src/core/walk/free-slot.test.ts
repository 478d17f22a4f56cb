import { expect, test } from 'vitest'
import { clusterAt } from '../../../test/core/fixtures.ts'
import { WaitingRoom } from '../cluster/waiting-room.ts'
import { DEFAULT_LADDER } from '../routing/fastest.ts'
import { NO_FENCE } from '../routing/fence.ts'
import { VirtualClock } from '../time/virtual-clock.ts'
import { Router } from './router.ts'
import type { ReadRequest } from './walk.ts'

function hasSlot({ size, inFlight }: { size?: number; inFlight: number }, own: Partial<ReadRequest> = {}): boolean {
  const cluster = clusterAt(0, 0)
  const clock = new VirtualClock()
  Object.assign(cluster.primary!.load, { inFlight })
  cluster.primary!.connectionsFor = () => size
  const request = { fence: NO_FENCE, ladder: DEFAULT_LADDER, guarantee: undefined, ...own }
  const router = new Router(cluster, new WaitingRoom(cluster, clock), clock)
  return router.moves.slots.rungWithFreeSlot(request, router.situation(request)) !== undefined
}

test('the last connection is left to writes', () => {
  expect(hasSlot({ size: 10, inFlight: 8 })).toBe(true)
  expect(hasSlot({ size: 10, inFlight: 9 })).toBe(false)
})

test('an idle pool of one takes a read, and no transaction', () => {
  expect(hasSlot({ size: 1, inFlight: 0 })).toBe(true)
  expect(hasSlot({ size: 1, inFlight: 1 })).toBe(false)
  expect(hasSlot({ size: 1, inFlight: 0 }, { isUncounted: true })).toBe(false)
})

test('without a pool, the requests in progress count', () => {
  expect(hasSlot({ inFlight: 30 })).toBe(true)
  expect(hasSlot({ inFlight: 31 })).toBe(false)
})
