import { expect, test } from 'vitest'
import { drawSchedule } from './draw-schedule.js'
import { excludeMisledReads } from './exclusions.js'
import type { Noted } from './recorder.js'
import type { Running } from './router-process.js'
import { SimWorld } from './sim-world.js'
import { Truth } from './truth.js'

test('a standby or a dead server excuses no read, unless it ended during the read', async () => {
  const schedule = drawSchedule(1, 10)
  const world = new SimWorld({ ...schedule, world: { ...schedule.world, latest: { byTable: false } } })
  const [primary, standby] = world.members as [string, string]
  const watch = (id: string) => world.watchTrusted({ db: { core: { cluster: { primary: { id } } } } } as Running, 'latest')
  world.rivalHistories = true
  expect([watch(primary)().length, watch(standby)().length]).toEqual([1, 0])
  const underWay = watch(primary)
  world.kill(primary, 'stops')
  await world.simulation.run({ until: 1 })
  expect([underWay().length, watch(primary)().length]).toEqual([1, 0])
})

test('a dead primary excuses a read with commit wait for one bound, and a dead standby never', async () => {
  const schedule = drawSchedule(1, 10)
  const commitWait = { boundMs: 100, seenAfterMs: 102 }
  const world = new SimWorld({ ...schedule, world: { ...schedule.world, latest: { byTable: false }, commitWait } })
  const [primary, standby] = world.members as [string, string]
  const excuses = (id: string, asked: 'latest' | 'commit-wait') =>
    world.watchTrusted({ db: { core: { cluster: { primary: { id } } } } } as Running, asked)().length
  for (const id of [primary, standby]) world.kill(id, 'loses power')
  await world.simulation.run({ until: 102 })
  expect([excuses(primary, 'commit-wait'), excuses(primary, 'latest'), excuses(standby, 'commit-wait')]).toEqual([1, 0, 0])
  await world.simulation.run({ until: 103 })
  expect(excuses(primary, 'commit-wait')).toBe(0)
})

test('a misled read must still show what its primary had', () => {
  const versions = [null, '1'].map((prev, i) => ({ type: 'version' as const, key: 'k', value: `${i + 1}`, prev }))
  const truth = new Truth(versions, [{ type: 'final', key: 'k', value: '2' }], new Map())
  const writes = versions.map(({ value }) => ({ status: 'ok', end: 0, writes: [['k', value]] }))
  const claim = (shown: string | null) => {
    const read = { start: 1, asked: 'latest', reads: [['k', shown]], trusted: [new Map([['k', '1']])] }
    return excludeMisledReads([read, ...writes] as unknown as Noted[], truth)[0]!.asked
  }
  expect([null, '1', '2'].map(claim)).toEqual(['latest', 'read-your-writes', 'latest'])
})
