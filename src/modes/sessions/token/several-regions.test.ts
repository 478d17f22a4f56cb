/** Tokens of users who write in several regions: how many regions fit, and what happens with more. */
import { expect, test } from 'vitest'
import { SECRET, SYSTEM } from '../../../../test/core/fixtures.ts'
import { Position } from '../../../core/position/position.ts'
import { lineageOf } from '../../../core/position/timeline.ts'
import { TokenCodec } from './codec.ts'
import { EMPTY_HISTORY, type History, sameHistory, UNCERTAIN_HISTORY } from './history.ts'

const codec = new TokenCodec({ secret: SECRET })
const carried = (history: History) => codec.decode(codec.encode(history, { boundTo: 'ann' }), { boundTo: 'ann' })
/** A position in `n` regions, named as PostgreSQL names them, in logs of up to 64 TB. */
const regions = (n: number) =>
  Position.of(
    Array.from({ length: n }, (_, i) => ({ lineage: lineageOf(`${BigInt(SYSTEM) + BigInt(i)}`, 1), offset: (1n << 46n) - 1n })),
  )

test('writes in 6 regions fit, or in 4 with monotonic reads; with more the session is uncertain', () => {
  const fits = (history: History) => {
    const back = carried(history)
    if (!sameHistory(back, history)) expect(sameHistory(back, UNCERTAIN_HISTORY)).toBe(true)
    return !back.uncertain
  }
  const counts = Array.from({ length: 16 }, (_, i) => i + 1)
  const written = counts.filter(n => fits({ ...EMPTY_HISTORY, writes: regions(n) }))
  const read = counts.filter(n => fits({ ...EMPTY_HISTORY, writes: regions(n), reads: regions(n) }))
  expect([Math.max(...written), Math.max(...read)]).toEqual([6, 4])
  expect([written.length, read.length]).toEqual([6, 4])
})

test('marks that do not fit become part of the writes', () => {
  const marks = new Map(Array.from({ length: 8 }, (_, scope) => [scope, regions(5)] as const))
  const back = carried({ ...EMPTY_HISTORY, marks })
  expect(back.uncertain).toBe(false)
  expect(back.writes.includes(regions(5))).toBe(true)
})
