import { expect, test } from 'vitest'
import { VirtualClock } from '../support/virtual-clock.js'
import { PoolTurns } from './pool-turns.js'

/** A pool without a free connection, whose requests the test answers. */
function fullPool() {
  const clock = new VirtualClock()
  const asked: ((error: unknown, lease: { release(): void }) => void)[] = []
  const pool = { timeoutMs: 100, timedOut: () => new Error('late'), hasFree: () => false }
  const turns = new PoolTurns(clock, { ...pool, acquire: callback => void asked.push(callback) })
  let released = 0
  const answer = () => asked.shift()!(undefined, { release: () => released++ })
  return { clock, turns, asked, answer, released: () => released }
}

test('a caller cannot fill the pool with aborted requests, and a connection that comes too late goes back', async () => {
  const { clock, turns, asked, answer, released } = fullPool()
  for (let i = 0; i < 5; i++) {
    const gone = new AbortController()
    const request = turns.acquire(gone.signal, 'eve')
    gone.abort('gone')
    await expect(request).rejects.toBe('gone')
  }
  expect([asked.length, turns.waitingCount]).toEqual([1, 0])
  answer()
  expect([asked.length, released(), clock.pendingTimers]).toEqual([0, 1, 0])
})

test('one deadline counts for the wait in the line and the wait in the pool', async () => {
  const { clock, turns, asked, answer, released } = fullPool()
  void turns.acquire(undefined, 'eve')
  let failure: unknown
  turns.acquire(undefined, 'eve').catch(error => (failure = error.message))
  await clock.advance(60)
  answer()
  await clock.advance(40)
  expect([failure, asked.length]).toEqual(['late', 1])
  answer()
  expect(released()).toBe(1)
})
