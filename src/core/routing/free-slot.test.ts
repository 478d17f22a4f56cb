import { expect, test } from 'vitest'
import { clusterAt } from '../../../test/core/kit.js'
import { WaitingRoom } from '../cluster/waiting-room.js'
import { VirtualClock } from '../support/virtual-clock.js'
import { DEFAULT_LADDER } from './fastest.js'
import { NO_FENCE } from './fence.js'
import { Router } from './router.js'
import type { ReadRequest } from './walk.js'

function hasSlot(size: number | undefined, inFlight: number, own: Partial<ReadRequest> = {}): boolean {
  const [cluster, clock] = [clusterAt(0, 0), new VirtualClock()]
  Object.assign(cluster.primary!, { inFlight, connectionsFor: () => size })
  const request = { fence: NO_FENCE, ladder: DEFAULT_LADDER, guarantee: undefined, ...own }
  const router = new Router(cluster, new WaitingRoom(cluster, clock), clock)
  return router.moves.slots.rungWithFreeSlot(request, router.situation(request)) !== undefined
}

test('the last connection is left to writes', () => {
  expect([hasSlot(10, 8), hasSlot(10, 9)]).toEqual([true, false])
})

test('an idle pool of one takes a read, and no transaction', () => {
  expect([hasSlot(1, 0), hasSlot(1, 1), hasSlot(1, 0, { isUncounted: true })]).toEqual([true, false, false])
})

test('without a pool, the requests in progress count', () => {
  expect([hasSlot(undefined, 30), hasSlot(undefined, 31)]).toEqual([true, false])
})
