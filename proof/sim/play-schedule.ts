/** Plays a schedule in virtual time, and judges the result. */

import type { HistoryRecord } from '../../src/testing/history/record.ts'
import { checkWorld } from './check-world.ts'
import type { Assumption } from './fault-model.ts'
import { applyFault } from './faults.ts'
import { finalReads } from './final-reads.ts'
import { writeAndLook } from './held-writes.ts'
import { observeEvents } from './observe-events.ts'
import { readSessionless, writeOutside } from './outsiders.ts'
import { readPage } from './pages.ts'
import { requestPage } from './request-pages.ts'
import { request } from './requests.ts'
import { mendAll } from './roles.ts'
import type { Schedule } from './schedule.ts'
import type { Coverage, Violation } from './seed-report.ts'
import { readShared, shareAndLook } from './shared-writes.ts'
import { SimWorld, type WorldEvent } from './sim-world.ts'

export interface Played {
  /** The history that the checker got. */
  readonly records: readonly HistoryRecord[]
  /** Faults and their effects, as texts. */
  readonly events: readonly WorldEvent[]
  readonly violations: readonly Violation[]
  /** The assumptions that the world has broken. None: it has stayed inside the fault model. */
  readonly broken: readonly Assumption[]
  readonly coverage: Coverage
  readonly operations: number
}

/**
 * The same schedule gives the same history, byte for byte. A process can play only one schedule at a time, since this listens to
 * the core's events.
 */
export async function playSchedule(schedule: Schedule): Promise<Played> {
  const world = new SimWorld(schedule)
  const ignore = observeEvents(world)
  try {
    await play(schedule, world)
    const records = await checkWorld(world)
    return {
      records,
      events: world.events,
      violations: world.violations.all,
      broken: world.broken,
      coverage: world.tally.coverage,
      operations: world.recorder.noted.length + world.unserved,
    }
  } finally {
    ignore()
  }
}

/** Longer than the sum of all remaining deadlines of a device. A request without an answer by then will never get one. */
const OVERTIME_MS = 600_000
/** Many times the longest travel time of a message. */
const CLOSING_MS = 1_000

async function play({ steps, endMs }: Schedule, world: SimWorld): Promise<void> {
  const { simulation, violations } = world
  let open = 0
  const begin = (work: Promise<unknown>) => {
    open++
    void work
      .catch((error: unknown) => violations.add('everything-ends', `the simulator itself failed: ${String(error)}`))
      .finally(() => open--)
  }
  const finish = async (isDone: () => boolean) => {
    await simulation.run({ until: simulation.now() + OVERTIME_MS, isDone })
    if (!isDone()) violations.add('everything-ends', `${open} requests had no answer ${OVERTIME_MS} ms after all repairs`)
  }
  begin(Promise.all(world.routers.map(router => router.start())))
  await finish(() => open === 0)
  const startedAt = simulation.now()
  for (const step of steps) {
    simulation.at(startedAt + step.at, () => {
      if (step.kind === 'request') begin(request(step, world))
      else if (step.kind === 'outside-write') begin(writeOutside(step, world))
      else if (step.kind === 'sessionless-read') begin(readSessionless(step, world))
      else if (step.kind === 'page') begin(readPage(step, world))
      else if (step.kind === 'request-page') begin(requestPage(step, world))
      else if (step.kind === 'held-write') begin(writeAndLook(step, world))
      else if (step.kind === 'shared-write') begin(shareAndLook(step, world))
      else if (step.kind === 'shared-read') begin(readShared(step, world))
      else begin(applyFault(step.fault, world))
    })
  }
  await simulation.run({ until: startedAt + endMs })
  await finish(() => open === 0)
  mendAll(world)
  begin(finalReads(world))
  await finish(() => open === 0)
  for (const { id, leftovers } of world.routers) {
    if (leftovers.length > 0) violations.add('everything-ends', `at rest ${id} still has ${leftovers.join(', ')}`)
  }
  begin(Promise.all(world.routers.map(router => router.stop())))
  await finish(() => open === 0)
  await simulation.run({ until: simulation.now() + CLOSING_MS })
  for (const id of world.cluster.ids) {
    const { size } = world.cluster.server(id).backends
    if (size > 0) violations.add('everything-ends', `${size} connections to ${id} are still open after every router has closed`)
  }
}
