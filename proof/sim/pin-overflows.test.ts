import { expect, test } from 'vitest'
import { WaitingRoom } from '../../src/core/cluster/waiting-room.js'
import { PRESETS } from '../../src/core/routing/presets.js'
import { Router } from '../../src/core/routing/router.js'
import { Walk } from '../../src/core/routing/walk.js'
import { VirtualClock } from '../../src/core/support/virtual-clock.js'
import { clusterAt, T1 } from '../../test/core/fixtures.js'
import { countPinOverflows } from './pin-overflows.js'

test('an overflow is counted only once `sticky()` passes a pinned read on', async () => {
  const cluster = clusterAt(100, 100, 50)
  const clock = new VirtualClock()
  const router = new Router(cluster, new WaitingRoom(cluster, clock), clock)
  const overflows = countPinOverflows(router)
  const fence = { kind: 'at', lineage: T1, offset: 100n } as const
  const request = { fence, ladder: PRESETS['leader-reads'].ladder, guarantee: 'read-your-writes' } as const
  const nextRung = async () => (await router.next(new Walk({ ...request, by: { caller: {} } }))).rung.name

  for (let read = 0; read < 64; read++) expect(await nextRung()).toBe('sticky')
  expect(overflows()).toBe(0)

  expect(await nextRung()).toBe('fastest')
  expect(overflows()).toBe(1)
})
