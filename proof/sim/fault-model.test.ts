import { expect, test } from 'vitest'
import { drawSchedule } from './draw-schedule.ts'
import { playSchedule } from './play-schedule.ts'
import type { Fault, Step } from './schedule.ts'

const SCHEDULES = Array.from({ length: 400 }, (_, seed) => drawSchedule(seed, 100))

test('half of the worlds are kept inside the model, and half of those have an authority', () => {
  for (const model of ['with an authority', 'without an authority'])
    expect(SCHEDULES.filter(({ world }) => world.model === model).length / SCHEDULES.length).toBeCloseTo(0.25, 1)
})

test('only the other worlds have faults that break an assumption', () => {
  const breaks = (fault: Fault) =>
    fault.name === 'failover'
      ? fault.promote.length > 1 || fault.comesBack === 'as-primary'
      : ['split', 'stray', 'lose-tail'].includes(fault.name)
  const breaking = SCHEDULES.filter(
    ({ world, steps }) =>
      world.asyncCommit || world.numbered?.gapChance || steps.some(step => step.kind === 'fault' && breaks(step.fault)),
  )
  expect(new Set(breaking.map(({ world }) => world.model))).toEqual(new Set([undefined]))
})

test('after a failover, `latest` is served only when a silent authority answers again', async () => {
  const schedule = SCHEDULES.find(({ world }) => world.model === 'with an authority' && !world.quorums)!
  const ladder = [{ rung: 'primary', maxInFlight: 8, turnMs: 100 }] as const
  const steps: Step[] = [
    { kind: 'fault', at: 0, fault: { name: 'authority-fails', how: 'hangs', ms: 20_000 } },
    {
      kind: 'fault',
      at: 10,
      fault: { name: 'failover', promote: [0], inTurn: false, afterMs: 5, comesBack: 'as-standby', ms: 50 },
    },
    ...[6_000, 25_000].map(at => ({ kind: 'sessionless-read', at, router: 0, keys: ['k1'], ladder }) as const),
  ]
  const { records, violations } = await playSchedule({ ...schedule, steps, endMs: 26_000 })
  expect(violations).toEqual([])
  expect(records.slice(0, 2)).toMatchObject([{ status: 'failed' }, { status: 'ok' }])
})
