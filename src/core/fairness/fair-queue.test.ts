import { describe, expect, test } from 'vitest'
import { VirtualClock } from '../time/virtual-clock.ts'
import { FairQueue, hasFairShare, type Leave } from './fair-queue.ts'

const LIMIT = 8

function bench() {
  const clock = new VirtualClock()
  const turns = new FairQueue(clock)
  const served: string[] = []
  const leaves: Leave[] = []
  const come = (caller: string, budgetMs = 1_000, signal?: AbortSignal) =>
    turns
      .wait(caller, (taken, own) => hasFairShare(taken, own, LIMIT), budgetMs, signal)
      .then(leave => {
        served.push(leave === undefined ? `${caller} gave up` : caller)
        if (leave !== undefined) leaves.push(leave)
      })
  return { clock, turns, served, leaves, come }
}

describe('a fair share of places', () => {
  test('a single caller gets half of the places, however many reads it has', async () => {
    const { clock, turns, served, come } = bench()
    for (let i = 0; i < 100; i++) void come('eve')
    await clock.advance(0)
    expect(served).toEqual(Array(LIMIT / 2).fill('eve'))
    void come('ann')
    await clock.advance(0)
    expect([served.at(-1), turns.taken]).toEqual(['ann', LIMIT / 2 + 1])
  })

  test("a free place goes to the caller with the fewest, and to the first of that caller's reads", async () => {
    const { clock, served, leaves, come } = bench()
    for (const caller of 'abcdefgh') void come(caller)
    await clock.advance(0)
    for (const caller of ['eve', 'eve', 'eve', 'ann', 'bob']) void come(caller)
    for (let i = 0; i < LIMIT; i++) {
      leaves.shift()?.()
      await clock.advance(0)
    }
    expect(served.slice(LIMIT)).toEqual(['eve', 'ann', 'bob', 'eve', 'eve'])
  })

  test('no read waits beyond its budget, and an aborted read takes no place', async () => {
    const { clock, turns, served, leaves, come } = bench()
    for (const caller of 'abcdefgh') void come(caller)
    await clock.advance(0)
    const gone = new AbortController()
    const aborted = expect(come('gone', 1_000, gone.signal)).rejects.toThrow('bye')
    void come('short', 10)
    await clock.advance(10)
    gone.abort(new Error('bye'))
    await aborted
    for (const leave of leaves) leave()
    await clock.advance(0)
    expect(served.slice(LIMIT)).toEqual(['short gave up'])
    expect([turns.taken, turns.waitingCount, clock.pendingTimers]).toEqual([0, 0, 0])
  })
})

test('a long line whose requests leave at once does not overflow the stack', () => {
  const queue = new FairQueue(new VirtualClock())
  const leave = queue.enter('ann')
  for (let i = 0; i < 20_000; i++)
    queue.join(
      'eve',
      taken => taken === 0,
      each => each(),
    )
  leave()
  expect([queue.taken, queue.waitingCount]).toEqual([0, 0])
})
