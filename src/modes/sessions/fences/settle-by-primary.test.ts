import { expect, test } from 'vitest'
import { answer, clusterAt, SECRET, T1 } from '../../../../test/core/fixtures.ts'
import { Monitor } from '../../../core/cluster/monitor.ts'
import { WaitingRoom } from '../../../core/cluster/waiting-room.ts'
import { VirtualClock } from '../../../core/time/virtual-clock.ts'
import { Session } from '../session/session.ts'
import { TokenCodec } from '../token/codec.ts'
import { fenceOf } from './fence-of.ts'
import { settleByPrimary } from './settle-by-primary.ts'

/** The primary was at 10 when it was last asked. `says`: where it is now; `undefined`: it does not tell. */
function open(says: number | undefined = 12) {
  const clock = new VirtualClock()
  const cluster = clusterAt(10, 10)
  const monitor = new Monitor(
    cluster,
    new WaitingRoom(cluster, clock),
    async id => answer(id === 'p' ? 'primary' : 'replica', says, clock.now()),
    clock,
  )
  const session = new Session({ codec: new TokenCodec({ secret: SECRET, clock }), clock }, undefined, {})
  session.causal.doubt()
  return {
    cluster,
    session,
    monitor,
    settle: () => settleByPrimary(session, { cluster, monitor, clock }),
    fence: () => fenceOf(session.history, session.guarantee, cluster),
  }
}

test('an uncertain session is settled by the position of the primary, queried after the in-doubt commit', async () => {
  const { settle, fence, monitor } = open()
  await settle()
  expect(fence()).toEqual({ kind: 'at', lineage: T1, offset: 12n })
  monitor.stop()
})

test('it is not settled if another doubt came up meanwhile', async () => {
  const { session, settle, fence, monitor } = open()
  const settling = settle()
  session.causal.doubt()
  await settling
  expect(fence().kind).toBe('primary')
  await settle()
  expect(fence().kind).toBe('at')
  monitor.stop()
})

test('it is not settled if another server became the primary meanwhile, or if there is none to query', async () => {
  const { cluster, settle, fence, monitor } = open()
  const settling = settle()
  cluster.appoint(cluster.node('r1'))
  await settling
  expect(fence().kind).toBe('primary')
  expect(settle()).toBeUndefined()
  monitor.stop()
})
