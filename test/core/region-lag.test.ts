/** The lag between regions, as `status()` shows it. */
import { expect, test } from 'vitest'
import { simulatedRegions } from '../engines/simulated-regions.ts'

const ROUND_MS = 2_000

/** America measures. No process runs in Europe, and nobody writes. */
async function measuredRegions() {
  const world = simulatedRegions(['eu', 'us'])
  const us = await world.open('us')
  const meter = us.core.executor.context.regions!.lagMeters[0]!

  const lagAfter = async (rounds: number, roundMs = ROUND_MS) => {
    for (let round = 0; round < rounds; round++) {
      await world.during(() => meter.probe())
      await world.pass(roundMs)
    }
    return us.status().find(({ role }) => role === 'primary')!.regionLag?.[0]
  }
  await lagAfter(1)
  return { ...world, meter, lagAfter }
}

const lag = (fits: (ms: number) => boolean, reachable = true) => ({ from: 'eu', reachable, lagMs: expect.toSatisfy(fits) })
const HEALTHY = lag(ms => ms > 0 && ms < 1_000)

test('an idle region is not lagging', async () => {
  const { lagAfter } = await measuredRegions()
  expect(await lagAfter(2, 30_000)).toEqual(HEALTHY)
})

test('the lag grows for as long as replication is stopped', async () => {
  const { lagAfter, replication, pass } = await measuredRegions()
  replication['eu to us'].isPaused = true
  await pass(1_000)
  // More probes than the meter keeps.
  expect(await lagAfter(150, 200)).toEqual(lag(ms => ms >= 30_000))

  replication['eu to us'].isPaused = false
  expect(await lagAfter(15, 200)).toEqual(HEALTHY)
})

test('a region counts as lagging while it is unreachable', async () => {
  const { lagAfter, cutOff, heal } = await measuredRegions()
  cutOff('eu', 'us')
  expect(await lagAfter(3)).toEqual(lag(ms => ms >= 3 * ROUND_MS, false))

  heal('eu', 'us')
  expect(await lagAfter(5)).toEqual(HEALTHY)
})

test.each(['eu', 'us'] as const)('a failover in %s leaves no probe pending for ever', async region => {
  const { lagAfter, stopStandby, failOver } = await measuredRegions()
  stopStandby(region)
  await lagAfter(1)
  await failOver(region)

  expect(await lagAfter(10)).toEqual(HEALTHY)
})

test('a stopped meter shows no lag', async () => {
  const { lagAfter, meter } = await measuredRegions()
  meter.stop()
  expect(await lagAfter(0)).toBeUndefined()
})
