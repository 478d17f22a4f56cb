import pg from 'pg'
import { expect, test } from 'vitest'
import { Node } from '../../../../core/node/node.ts'
import type { Observation } from '../../../../core/position/timeline.ts'
import { VirtualClock } from '../../../../core/time/virtual-clock.ts'
import { IdleLeases } from './idle-leases.ts'
import type { PooledLease } from './lease.ts'
import { ReuseRules } from './reuse-rules.ts'

// On real servers, the monitor's polls and the sweep also spread the reads, so they would sometimes hide a preference.
test('behind a balanced address, the connection used last is next, whichever server has answered last', () => {
  const clock = new VirtualClock()
  const pool = new pg.Pool()
  const node = new Node({ id: 'readers', balanced: true })
  const idle = new IdleLeases(pool, new ReuseRules(node, pool, clock), clock, () => {})
  const [toFirst, toSecond] = [leaseTo('first'), leaseTo('second')]

  node.noteIdentity({ role: 'replica', incarnation: 'first', sentAt: 0 } as Observation)
  idle.add(toFirst)
  idle.add(toSecond)

  expect(idle.takeCurrent()).toBeUndefined()
  expect(idle.takeAny()).toBe(toSecond)
  expect(idle.takeCurrent()).toBe(toFirst)
})

function leaseTo(incarnation: string): PooledLease {
  const tag = { identity: { incarnation }, role: 'replica', broken: false, openedAt: 0, cleanAt: 0 }
  return { connection: new pg.Client(), tag } as unknown as PooledLease
}
