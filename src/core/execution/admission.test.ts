import { expect, test } from 'vitest'
import type { Session } from '../session/session.js'
import { systemClock } from '../support/clock.js'
import { Admission, ALONE_AFTER_MS, BURST, MAX_WAIT_MS } from './admission.js'

/** An admission whose turns the test ends. Ann has just been there. */
function setUp() {
  let now = 0
  const due: (() => void)[] = []
  const admission = new Admission({ ...systemClock, now: () => now, afterTurn: callback => due.push(callback) })
  /** Begins sessions, and returns a function that counts the admitted ones. */
  const begin = (caller: string, length: number) => {
    const sessions = Array.from({ length }, () => ({ caller }) as Session)
    const admitted = () => sessions.filter(session => admission.waitOf(session) === undefined).length
    admitted()
    return admitted
  }
  const endTurn = (afterMs = 0) => {
    now += afterMs
    for (const callback of due.splice(0)) callback()
  }
  begin('ann', 1)
  return { begin, endTurn, due }
}

test('in each turn a flood gets as many sessions as all others together, and at least one', () => {
  const { begin, endTurn } = setUp()
  const admitted = begin('eve', 80)
  expect(admitted()).toBe(BURST)
  endTurn()
  expect(admitted()).toBe(BURST + 1)
  expect([begin('ann', 2)(), begin('bob', 3)()]).toEqual([2, 3])
  endTurn()
  expect(admitted()).toBe(BURST + 6)
})

test('no session waits beyond the deadline, and then nothing keeps the event loop turning', () => {
  const { begin, endTurn, due } = setUp()
  const admitted = begin('eve', 80)
  endTurn(MAX_WAIT_MS)
  expect(admitted()).toBe(80)
  endTurn()
  expect(due).toEqual([])
})

test('a caller who has the process to himself does not wait', () => {
  const { begin, endTurn } = setUp()
  begin('eve', 1)
  endTurn(ALONE_AFTER_MS)
  expect(begin('eve', 80)()).toBe(80)
})
