import { expect, test } from 'vitest'
import { CollectedLog } from '../../../test/support/statement-log.ts'
import { VirtualClock } from '../time/virtual-clock.ts'
import type { Outcome } from './outcome.ts'
import { LoggedStatement } from './statement-log.ts'

test('separates the time until the answer from the wait after it', async () => {
  using log = new CollectedLog()
  const clock = new VirtualClock()
  const entry = new LoggedStatement(clock, 'POST /notes', 'COMMIT')

  await clock.advance(2)
  await entry.sentTo({ id: 'primary', role: 'primary' }, Promise.resolve())
  await clock.advance(5)
  entry.noteHeld()
  entry.end()

  expect(log.printed).toEqual(['POST /notes  primary      7.0 ms  waited 5.0 ms  COMMIT'])
})

test("shows a read's region, reason and wait, but not its error", async () => {
  using log = new CollectedLog()
  const entry = new LoggedStatement(new VirtualClock(), undefined, 'SELECT 1')

  entry.noteOutcome({ region: 'eu', node: 'primary', reason: 'behind', waitedMs: 3 } as Outcome)
  await expect(entry.endAfter(Promise.reject(new Error('private')))).rejects.toThrow('private')

  expect(log.lines).toEqual([{ origin: '-', server: 'primary in eu', notes: 'behind, waited 3.0 ms, failed', text: 'SELECT 1' }])
})

test.each([
  [{ node: 'replica-1' }, 'replica-1'],
  [{ node: 'replica-1', reason: 'behind' }, 'primary replica-1'],
  [{ node: 'db:5432' }, 'replica db:5432'],
  [{ node: 'session-cache', rung: 'sessionCache' }, 'session-cache'],
])('names the server of %j as %s', (outcome, server) => {
  using log = new CollectedLog()
  const entry = new LoggedStatement(new VirtualClock(), undefined, 'SELECT 1')
  entry.noteOutcome({ ...outcome, waitedMs: 0 } as Outcome)
  entry.end()

  expect(log.lines).toMatchObject([{ server }])
})

test.each([...'\n\r\v\b\0\x1b\x7f\x85\x9b\u2028\u2029\u202e'].map(each => each.charCodeAt(0)))(
  'no column can print the character %i',
  code => {
    using log = new CollectedLog()
    const character = String.fromCharCode(code)
    const text = `größe${character}[2J`
    const entry = new LoggedStatement(new VirtualClock(), text, text)
    entry.noteServer({ id: text, role: 'replica' })
    entry.end()

    expect(log.printed[0]).not.toContain(character)
    expect(log.printed[0]?.match(/größe/g)).toHaveLength(3)
  },
)
