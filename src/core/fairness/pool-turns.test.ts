import { expect, test } from 'vitest'
import { VirtualClock } from '../time/virtual-clock.ts'
import { PoolTurns } from './pool-turns.ts'

/** A pool without a free connection, whose requests the test answers. */
function fullPool() {
  const clock = new VirtualClock()
  const requests = new Set<(error: unknown, lease: string) => void>()
  const turns = new PoolTurns<string>(clock, {
    timeoutMs: 100,
    timedOut: () => new Error('late'),
    hasFree: () => false,
    acquire(callback) {
      requests.add(callback)
      return () => requests.delete(callback)
    },
  })
  const answer = () => {
    const [first] = requests
    requests.delete(first!)
    first!(undefined, 'a connection')
  }
  return { clock, turns, requests, answer }
}

test("aborted requests leave the line and the pool, and the caller's next request moves up", async () => {
  const { clock, turns, requests, answer } = fullPool()
  const gone = new AbortController()
  const aborted = ['eve', 'eve', undefined].map(caller => turns.acquire({ signal: gone.signal, caller }).catch(reason => reason))
  const next = turns.acquire({ caller: 'eve' })
  gone.abort('gone')
  expect(await Promise.all(aborted)).toEqual(['gone', 'gone', 'gone'])
  expect([requests.size, turns.waitingCount]).toEqual([1, 0])
  answer()
  expect([await next, requests.size, clock.pendingTimers]).toEqual(['a connection', 0, 0])
})

test.each([undefined, 80])('one deadline counts for the wait in the line and the wait in the pool (left: %s)', async leftMs => {
  const { clock, turns, requests, answer } = fullPool()
  void turns.acquire({ caller: 'eve' })
  let failure: unknown
  turns.acquire({ caller: 'eve', leftMs }).catch(error => (failure = error.message))
  await clock.advance(60)
  answer()
  expect([failure, requests.size]).toEqual([undefined, 1])
  await clock.advance((leftMs ?? 100) - 60)
  expect([failure, requests.size]).toEqual(['late', 0])
})
