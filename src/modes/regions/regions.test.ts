import { expect, test } from 'vitest'
import { clusterAt, SECRET, SYSTEM, T1 } from '../../../test/core/fixtures.ts'
import { recordedLog } from '../../../test/core/recorded-log.ts'
import { Position } from '../../core/position/position.ts'
import { VirtualClock } from '../../core/time/virtual-clock.ts'
import { Session } from '../sessions/session/session.ts'
import { SOMEWHERE } from '../sessions/state/causal-history.ts'
import { TokenCodec } from '../sessions/token/codec.ts'
import { EMPTY_HISTORY } from '../sessions/token/history.ts'
import { Regions } from './regions.ts'

test('of two concurrent requests with monotonic reads, the slower one does not take the session back', async () => {
  const clock = new VirtualClock()
  const session = new Session({ codec: new TokenCodec({ secret: SECRET, clock }), clock }, undefined, {
    guarantee: 'monotonic-reads',
  })
  // The other region answers the first query after 10 ms, and the second one after 100 ms.
  const delays = [10, 100]
  const regions = new Regions({
    cluster: clusterAt(650),
    rows: {
      begin: async () => {},
      mark: async () => 0n,
      arrived: async () => ({ logs: Position.at('us/1', 1_000n), here: Position.at(T1, 650n) }),
    },
    others: [
      {
        name: 'us',
        isReachable: true,
        session: () => session,
        whenPolled: async () => {},
        writes: timeline => !timeline.startsWith(SYSTEM),
        locate: async () => {
          await new Promise<void>(resolve => clock.setTimer(resolve, delays.shift()!))
          return { position: Position.at('us/1', 900n), lost: Position.zero }
        },
      },
    ],
    clock,
    log: recordedLog(),
  })
  session.causal.saw(Position.at('us/1', 800n))
  const [faster, slower] = [regions.before(session)!, regions.before(session)!]
  await clock.advance(50)
  ;(await faster)()
  session.causal.saw(Position.at(T1, 700n))
  await clock.advance(100)
  ;(await slower)()
  expect(session.history.reads.offsetIn(T1)).toBe(700n)
})

test('writes of a removed region are lost only if they had not arrived', async () => {
  const clock = new VirtualClock()
  const arrived = Position.at('removed/1', 500n)
  const regions = new Regions({
    cluster: clusterAt(650),
    rows: { begin: async () => {}, mark: async () => 0n, arrived: async () => ({ logs: arrived, here: Position.at(T1, 650n) }) },
    others: [
      {
        name: 'us',
        isReachable: true,
        session: () => new Session(context, undefined, {}),
        whenPolled: async () => {},
        writes: () => false,
        locate: async () => ({ position: Position.zero, lost: Position.zero }),
      },
    ],
    clock,
    log: recordedLog(),
  })
  const context = { codec: new TokenCodec({ secret: SECRET, clock }), clock, hasRegions: true }
  const neededAfter = async (offset: bigint) => {
    const session = new Session(context, undefined, { user: 'on a new device' })
    session.wrote(Position.at('removed/1', offset))
    const goOn = regions.before(session)!
    await clock.advance(10_000)
    ;(await goOn)()
    return session.causal.here.writes.offsetIn('removed/1')
  }
  expect(await neededAfter(400n)).toBeUndefined()
  expect(await neededAfter(600n)).toBe(600n)
})

test('a token from a region that could not query this one makes the session query this primary', async () => {
  const clock = new VirtualClock()
  const context = { codec: new TokenCodec({ secret: SECRET, clock }), clock, hasRegions: true }
  const there = Position.at('us/1', 900n)
  const regions = new Regions({
    cluster: clusterAt(650),
    rows: { begin: async () => {}, mark: async () => 0n, arrived: async () => ({ logs: there, here: Position.at(T1, 600n) }) },
    others: [
      {
        name: 'us',
        isReachable: true,
        session: () => new Session(context, undefined, {}),
        whenPolled: async () => {},
        writes: timeline => timeline === 'us/1',
        locate: async () => ({ position: there, lost: Position.zero }),
      },
    ],
    clock,
    log: recordedLog(),
  })
  const historyAfter = async (writes: Position) => {
    const session = new Session(context, context.codec.encode({ ...EMPTY_HISTORY, writes }), {})
    ;(await regions.before(session))?.()
    return session.history
  }
  expect(await historyAfter(there.join(SOMEWHERE))).toMatchObject({ writes: there, uncertain: true })
  expect(await historyAfter(there)).toMatchObject({ writes: there, uncertain: false })
})
