import { expect, test } from 'vitest'
import { recordedLog } from '../../../test/core/recorded-log.ts'
import { DATABASE_DEFAULTS } from '../../database/database-config.ts'
import { systemClock } from '../time/clock.ts'
import { Admission, ALONE_AFTER_MS, BURST, type Entrant, MAX_WAIT_MS } from './admission.ts'
import { FLOOD, LATELY_MS } from './flood-brake.ts'

/** An admission whose turns the test ends. Ann has just been there. */
function setUp(floodPerSecond = 200) {
  let now = 0
  const due = new Set<() => void>()
  const afterTurn = (callback: () => void) => {
    due.add(callback)
    return { cancel: () => due.delete(callback) }
  }
  const warnings: string[] = []
  const clock = { ...systemClock, now: () => now, afterTurn, setTimer: afterTurn }
  const admission = new Admission({ clock, floodPerSecond, log: recordedLog(warnings, clock) })
  /** Begins sessions that get no answer. Returns a function that counts the admitted ones. */
  const begin = (caller: string, length: number) => {
    const sessions = Array.from({ length }, () => ({ caller }) as Entrant)
    for (const session of sessions) void admission.admit(session, undefined, () => new Promise(() => {}))
    return () => sessions.filter(({ admitted }) => admitted === true).length
  }
  const endTurn = (afterMs = 0) => {
    now += afterMs
    for (const callback of [...due]) if (due.delete(callback)) callback()
  }
  const eve = { connections: 0, open: 0, answered: 0 }
  const request = async () => {
    eve.open++
    await admission.admit({ caller: 'user eve' } as Entrant, undefined, () => new Promise<void>(afterTurn))
    eve.open--
    eve.answered++
  }
  /** Eve follows each answer with a new request. */
  const flood = (connections: number) => Object.assign(eve, { connections })
  /** Lets time pass, in four turns each millisecond. Returns Eve's answers per millisecond. */
  const pass = async (ms: number, othersEveryMs: number) => {
    eve.answered = 0
    for (const end = now + ms; now < end; endTurn(0.25)) {
      if (now % othersEveryMs === 0) begin(`user ${now}`, 1)
      while (eve.open < eve.connections) void request()
      await new Promise(setImmediate)
    }
    return eve.answered / ms
  }
  begin('ann', 1)
  return { admission, begin, endTurn, due, flood, pass, warnings }
}

test('in each turn a burst gets as many sessions as all others together, and at least one', () => {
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
  expect([admitted(), due.size]).toEqual([80, 0])
})

test('a caller that has the process to itself does not wait', () => {
  const { begin, endTurn } = setUp()
  begin('eve', 1)
  endTurn(ALONE_AFTER_MS)
  expect(begin('eve', 80)()).toBe(80)
})

test('a flood is slowed down once it lasts, and only while others come; one warning is logged', async () => {
  const { flood, pass, warnings } = setUp()
  flood(80)
  expect(await pass(LATELY_MS, 10)).toBeGreaterThan(3)
  expect(warnings).toEqual([])
  expect(await pass(1_000, 10)).toBeCloseTo(0.2, 1)
  expect(warnings).toEqual([expect.stringMatching(/^one user keeps \d+ requests waiting/)])
  await pass(LATELY_MS, Number.POSITIVE_INFINITY)
  expect(await pass(100, Number.POSITIVE_INFINITY)).toBeGreaterThan(3)
})

test.each([
  ['half as much as all others together', { connections: 80, othersEveryMs: 1 }, 0.5],
  ['what floodPerSecond allows', { connections: 80, floodPerSecond: 2_000 }, 2],
  ['an answer on each connection within the deadline', { connections: 300 }, 0.6],
  ['every turn by default', { connections: 80, floodPerSecond: DATABASE_DEFAULTS.floodPerSecond }, 4],
  ['every turn without a limit', { connections: 80, floodPerSecond: Infinity }, 4],
  ['every turn if hardly anybody else comes', { connections: 80, othersEveryMs: 50 }, 4],
  ['every turn if it has few connections', { connections: FLOOD }, 4],
] as const)('a busy caller gets %s', async (_, given, perMs) => {
  const { connections, othersEveryMs, floodPerSecond } = { othersEveryMs: 10, floodPerSecond: 200, ...given }
  const { flood, pass } = setUp(floodPerSecond)
  flood(connections)
  await pass(1_500, othersEveryMs)
  expect(await pass(500, othersEveryMs)).toBeCloseTo(perMs, 1)
})

test("slow statements are no flood: they do not slow down their caller's quick ones", async () => {
  const { flood, pass, begin, warnings } = setUp()
  begin('user eve', 40)
  flood(4)
  await pass(1_000, 10)
  expect([await pass(500, 10), warnings]).toEqual([expect.closeTo(4, 1), []])
})

test('slow statements that began long ago are no backlog, even if their caller has sent nothing since', async () => {
  const { pass, begin, endTurn } = setUp(1)
  const admitted = begin('user eve', 2 * FLOOD)
  for (let turn = 0; turn < FLOOD; turn++) endTurn()
  expect(admitted()).toBe(BURST + FLOOD)
  begin('ann', BURST)
  endTurn(LATELY_MS)
  for (let i = 0; i < 20; i++) begin(`visitor ${i}`, 1)
  await pass(10, 1)
  expect(admitted()).toBe(2 * FLOOD)
})

test('a statement that is aborted in the line is never sent, and its session can go on', async () => {
  const { admission, begin, endTurn } = setUp()
  begin('eve', BURST)
  const session = { caller: 'eve' } as Entrant
  const sent: string[] = []
  await expect(admission.admit(session, AbortSignal.abort('gone'), async () => sent.push('first'))).rejects.toBe('gone')
  const second = admission.admit(session, undefined, async () => sent.push('second'))
  expect(sent).toEqual([])
  endTurn()
  await second
  expect(sent).toEqual(['second'])
})
