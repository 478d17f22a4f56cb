import { expect, test } from 'vitest'
import { WaitingRoom } from '../../src/core/cluster/waiting-room.ts'
import { VirtualClock } from '../../src/core/time/virtual-clock.ts'
import { Router } from '../../src/core/walk/router.ts'
import { Walk } from '../../src/core/walk/walk.ts'
import { PRESETS } from '../../src/database/presets.ts'
import { clusterAt, T1 } from '../../test/core/fixtures.ts'
import { countPinOverflows } from './pin-overflows.ts'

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
