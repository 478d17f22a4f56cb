import { expect, test } from 'vitest'
import { clusterAt, SECRET, T1, T2 } from '../../../test/core/fixtures.ts'
import { Session } from '../../modes/sessions/session/session.ts'
import { TokenCodec } from '../../modes/sessions/token/codec.ts'
import { Position } from '../position/position.ts'
import { VirtualClock } from '../time/virtual-clock.ts'
import type { Lease } from './engine.ts'
import { checkArrived, PrimaryReplaced } from './primary-replaced.ts'

test('writes of other regions that had arrived must arrive again after a failover, before anything is sent', () => {
  const clock = new VirtualClock()
  const session = new Session({ codec: new TokenCodec({ secret: SECRET, clock }), clock }, undefined, {})
  let released = 0
  const leased = (writes: string) => {
    const lease: Lease = { incarnation: 'life 1', writes, release: () => void released++ }
    return { lease, node: clusterAt(100).node('p') }
  }
  expect(checkArrived(session, leased(T2)).lease.writes).toBe(T2)
  const remote = Position.at('us/1', 5n)
  session.wrote(remote)
  session.causal.arrived(remote, Position.at(T1, 100n), true)
  expect(checkArrived(session, leased(T1)).lease.writes).toBe(T1)
  expect(released).toBe(0)
  expect(() => checkArrived(session, leased(T2))).toThrow(PrimaryReplaced)
  expect(released).toBe(1)
  // The session waits for them no longer, and the outcome says so.
  session.causal.arrived(remote, Position.at(T1, 100n), false)
  expect(checkArrived(session, leased(T2)).lease.writes).toBe(T2)
})
