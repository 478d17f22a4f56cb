import { expect, test } from 'vitest'
import { VirtualClock } from '../../core/time/virtual-clock.ts'
import { OwnLog } from './own-log.ts'

/** A region's log whose rows say where it was when they were written. */
function ownLog() {
  const clock = new VirtualClock()
  const rows: bigint[] = []
  const at = { end: 0n }
  const log = new OwnLog(
    {
      begin: async () => {},
      mark: async (_, offset) => {
        if ((rows.at(-1) ?? -1n) < offset) rows.push(at.end)
        return rows.at(-1)
      },
      arrived: () => Promise.reject(new Error('not asked here')),
    },
    clock,
    () => {},
  )
  const wrote = (offset: bigint) => log.wrote({ lineage: 'eu/1', offset })
  const pass = async (ms: number) => {
    for (let i = 0; i < ms; i++) {
      clock.advance(1)
      await new Promise(resolve => setImmediate(resolve))
    }
  }
  return { clock, rows, at, wrote, pass }
}

test('every write gets a row, also if positions of concurrent writes come in another order', async () => {
  const { clock, rows, at, wrote, pass } = ownLog()
  at.end = 10n
  wrote(10n)
  await pass(1)
  expect(rows).toEqual([10n])
  at.end = 20n
  wrote(11n)
  // Another process writes a row that is enough for this write.
  rows.push(15n)
  wrote(20n)
  wrote(12n)
  await pass(200)
  expect(rows.at(-1)).toBe(20n)
  expect(clock.pendingTimers).toBe(0)
})

test('a row that cannot be written is tried about once a second', async () => {
  const clock = new VirtualClock()
  let tries = 0
  const mark = () => {
    tries++
    return Promise.reject(new Error('permission denied for table tidemark_regions'))
  }
  const arrived = () => Promise.reject(new Error('not asked here'))
  const log = new OwnLog({ begin: async () => {}, mark, arrived }, clock, () => {})
  log.wrote({ lineage: 'eu/1', offset: 5n })
  await clock.advance(10_000)
  log.close()
  expect(tries).toBeGreaterThan(5)
  expect(tries).toBeLessThan(15)
})

test.each(['a write', 'a waiting request'])('a first row that could not be written for %s follows later', async who => {
  const clock = new VirtualClock()
  let mayWrite = false
  const written: string[] = []
  const write = (what: string) => {
    if (!mayWrite) return Promise.reject(new Error('permission denied for table tidemark_regions'))
    written.push(what)
    return Promise.resolve()
  }
  const rows = {
    begin: () => write('the first row'),
    mark: (_: string, offset: bigint) => write('a position').then(() => offset),
    arrived: () => Promise.reject(new Error('not asked here')),
  }
  const log = new OwnLog(rows, clock, () => {})
  const entry = { lineage: 'eu/1', offset: 5n }
  if (who === 'a write') await log.begin('eu/1')?.then(() => log.wrote(entry))
  else log.announce(entry)
  await clock.advance(3_000)
  expect(written).toEqual([])
  mayWrite = true
  await clock.advance(3_000)
  expect(written).toEqual(['the first row', 'a position'])
  log.close()
})
