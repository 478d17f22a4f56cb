import { expect, test } from 'vitest'
import { SECRET, T1, T2 } from '../../../test/core/fixtures.ts'
import type { Lease } from '../../core/engine/engine.ts'
import { Position } from '../../core/position/position.ts'
import { VirtualClock } from '../../core/time/virtual-clock.ts'
import { Session } from '../sessions/session/session.ts'
import { TokenCodec } from '../sessions/token/codec.ts'
import { checkArrived, PrimaryReplaced } from './primary-replaced.ts'

test('writes of other regions that had arrived must arrive again after a failover, before anything is sent', () => {
  const clock = new VirtualClock()
  const session = new Session({ codec: new TokenCodec({ secret: SECRET, clock }), clock }, undefined, {})
  let released = 0
  const leased = (writes: string): Lease => ({ incarnation: 'life 1', writes, release: () => void released++ })
  expect(() => checkArrived(session, leased(T2))).not.toThrow()
  const remote = Position.at('us/1', 5n)
  session.wrote(remote)
  session.causal.arrived(remote, Position.at(T1, 100n), true)
  expect(() => checkArrived(session, leased(T1))).not.toThrow()
  expect(released).toBe(0)
  expect(() => checkArrived(session, leased(T2))).toThrow(PrimaryReplaced)
  expect(released).toBe(1)
  // The session waits for them no longer, and the outcome says so.
  session.causal.arrived(remote, Position.at(T1, 100n), false)
  expect(() => checkArrived(session, leased(T2))).not.toThrow()
})
