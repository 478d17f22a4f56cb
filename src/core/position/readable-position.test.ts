import { expect, test } from 'vitest'
import { timelineIn } from './executed.ts'
import { MAX_OFFSET, Position } from './position.ts'
import { readablePosition } from './readable-position.ts'
import { lineageOf } from './timeline.ts'

const timeline = (id: number, system = '7725432731323357623') => lineageOf(system, id)
const gtids = timelineIn('3e11fa47-71ca-11e1-9e33-c80aa9429562', 'first start')

test.each([
  ['0/1BC9E50, timeline 1', Position.at(timeline(1), 29_138_512n)],
  ['16/B374D848, timeline 2.001', Position.at(timeline(2.001), 0x16_b374_d848n)],
  ['0/A, timeline 1 and 0/B, timeline 2', Position.at(timeline(1), 10n).join(Position.at(timeline(2), 11n))],
  ['an unknown LSN, timeline 1', Position.at(timeline(1), MAX_OFFSET)],
  ['GTID number 42', Position.at(gtids, 42n)],
  ['an unknown GTID', Position.at(gtids, MAX_OFFSET)],
])('prints %s', (expected, position) => {
  expect(readablePosition(position.toString())).toBe(expected)
})

test.each(['the primary', 'zero', `${timeline(1, 'custom')}@5`])('leaves %s unchanged', text => {
  expect(readablePosition(text)).toBe(text)
})
