import { expect, test } from 'vitest'
import { SECRET } from '../../../test/core/fixtures.ts'
import type { Outcome } from '../../core/events/outcome.ts'
import { Position } from '../../core/position/position.ts'
import { VirtualClock } from '../../core/time/virtual-clock.ts'
import { Session } from '../sessions/session/session.ts'
import { TokenCodec } from '../sessions/token/codec.ts'
import { EMPTY_HISTORY } from '../sessions/token/history.ts'
import { readSoonest } from './read-soonest.ts'

/** Another region answers a read at once, and this region 50 ms later. */
async function readWith(
  { guarantee, there }: { guarantee: Outcome['guarantee']; there: () => Promise<string> },
  written = Position.zero,
) {
  const clock = new VirtualClock()
  const context = { codec: new TokenCodec({ secret: SECRET, clock }), clock }
  const other = {
    name: 'us',
    isReachable: true,
    whenPolled: async () => {},
    writes: () => true,
    locate: async () => undefined,
    session: () => {
      const session = new Session(context, undefined, {})
      session.lastOutcome = { guarantee, possiblyLost: false } as Outcome
      return session
    },
  }
  const origin = new Session(context, undefined, {})
  origin.causal.join({ ...EMPTY_HISTORY, writes: written })
  const session = Object.assign(origin, { fork: () => new Session(context, undefined, {}, origin) })
  const reading = readSoonest({
    session,
    signal: undefined,
    context: { clock, regions: { before: () => undefined, isUnsure: () => false, lacks: () => true } },
    elsewhere: [other],
    here: async own => {
      // It finds the session's write lost.
      own.causal.letGo(written)
      await new Promise<void>(resolve => clock.setTimer(resolve, 50))
      return 'from here'
    },
    there,
  })
  reading.catch(() => {})
  await clock.advance(100)
  return { answer: await reading, writes: session.history.writes }
}

test('the first complete answer wins', async () => {
  const written = Position.at('us/1', 7n)
  const { answer, writes } = await readWith({ guarantee: 'read-your-writes', there: async () => 'from there' }, written)
  expect([answer, writes]).toEqual(['from there', written])
})

test('an error of another region does not fail a read that this region can serve', async () => {
  const there = () => Promise.reject(new Error('column "new" does not exist'))
  expect((await readWith({ guarantee: 'read-your-writes', there })).answer).toBe('from here')
})

test('an answer of another region that may be incomplete does not win', async () => {
  expect((await readWith({ guarantee: 'eventual', there: async () => 'from there' })).answer).toBe('from here')
})
