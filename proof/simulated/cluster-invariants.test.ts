/** Checks after each of many random faults that the servers' logs still fit together. */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { SimulatedCluster } from './cluster.ts'
import { Simulation } from './simulation.ts'

const CLIENTS = ['one', 'two', 'three']
const KEYS = ['k', 'l', 'm']

/** Clients write and read on all servers while `faults` happen. `look` is called after each fault. */
async function stressed(
  cluster: SimulatedCluster,
  faults: readonly ((id: string, other: string) => void)[],
  look: () => void,
): Promise<void> {
  const { simulation } = cluster
  const random = simulation.random('stress')
  let busy = CLIENTS.length
  const client = async (name: string) => {
    for (let i = 0; i < 40; i++) {
      const connection = cluster.connect(name, random.pick(cluster.ids))
      const cut = simulation.after(500, () => connection.destroy())
      try {
        await connection.opened
        const values = [[random.pick(KEYS), `${name} ${i}`]] as const
        if (random.chance(0.7)) await connection.request({ kind: 'write', values, asyncCommit: random.chance(0.3) })
        else simulation.note(JSON.stringify(await connection.request({ kind: 'read', keys: KEYS })))
      } catch (error) {
        simulation.note(String(error))
      }
      cut.cancel()
      connection.destroy()
      await simulation.sleep(random.between(0, 20))
    }
    busy--
  }
  const fault = () => {
    const [id, other] = [random.pick(cluster.ids), random.pick(cluster.ids)]
    if (id !== other) random.pick(faults)(id, other)
    look()
    if (busy > 0) simulation.after(random.between(0, 60), fault)
  }
  fault()
  for (const name of CLIENTS) void client(name)
  await simulation.run({ isDone: () => busy === 0, until: 600_000 })
  expect(busy).toBe(0)
}

function commonFaults(cluster: SimulatedCluster): readonly ((id: string, other: string) => void)[] {
  const { simulation } = cluster
  const random = simulation.random('durations')
  const later = (run: () => void) => void simulation.after(random.between(0, 200), run)
  return [
    id => cluster.restart(id),
    id => {
      cluster.crash(id)
      later(() => cluster.restart(id))
    },
    id => {
      cluster.powerOff(id)
      later(() => cluster.restart(id))
    },
    id => {
      cluster.freeze(id)
      later(() => cluster.thaw(id))
    },
    id => {
      cluster.pauseReplay(id)
      later(() => cluster.resumeReplay(id))
    },
    (id, other) => {
      cluster.cut(id, other)
      later(() => cluster.heal(id, other))
    },
    (id, other) => cluster.delay(id, other, random.between(0, 50)),
    id => cluster.unreliable(random.pick(CLIENTS), id, random.between(0, 0.2)),
  ]
}

/** Checks that a server's answers only grow within one life. */
class Growth {
  readonly #seen = new Map<string, number>()
  grows(incarnation: string, position: number): void {
    expect(position, incarnation).toBeGreaterThanOrEqual(this.#seen.get(incarnation) ?? 0)
    this.#seen.set(incarnation, position)
  }
}

let promotions = 0

async function world(seed: number): Promise<string> {
  const cluster = new SimulatedCluster(new Simulation(seed))
  const growth = new Growth()
  const faults = [
    ...commonFaults(cluster),
    (id: string) => {
      if (cluster.server(id).recovering) promotions++
      cluster.promote(id)
    },
    (id: string, other: string) => cluster.follow(id, other),
    (id: string) => cluster.restart(id, { behind: 3 }),
    (id: string) => {
      const { primary } = cluster
      if (primary !== undefined && primary.id !== id)
        cluster.rebuild(id, { ageMs: cluster.simulation.random(id).between(0, 100) })
    },
  ]
  await stressed(cluster, faults, () => {
    for (const id of cluster.ids) {
      const { wal, flushed, applied, recovering, lifeId, replayPosition } = cluster.server(id)
      const inOrder = wal.records.every(({ end, timeline }, i) => {
        const before = wal.records[i - 1]
        // The timeline's history says where each older timeline was left. The records must agree.
        const left = wal.ancestors.find(ancestor => ancestor.timeline === timeline)
        const agrees = left === undefined ? recovering || timeline === wal.timeline : end <= left.switchAt
        return agrees && end > (before?.end ?? 0) && timeline >= (before?.timeline ?? 1)
      })
      expect(inOrder, `the log of ${id}`).toBe(true)
      expect(flushed).toBeLessThanOrEqual(wal.end)
      expect(applied).toBeLessThanOrEqual(wal.records.length)
      growth.grows(`${lifeId} ${recovering}`, recovering ? replayPosition : wal.end)
      if (!recovering || cluster.server(id).state !== 'running') continue
      // A standby's readers must see exactly the part of the log that the standby has applied.
      const shown = new Map<string, string>()
      for (const { versions } of wal.records.slice(0, applied)) for (const { key, value } of versions) shown.set(key, value)
      expect(new Map([...cluster.server(id).data].map(([key, { value }]) => [key, value]))).toEqual(shown)
    }
  })
  return `${cluster.simulation.digest} ${cluster.simulation.events} ${JSON.stringify([...cluster.finalValues()])}`
}

test('logs stay logs, positions of an incarnation only grow, and the same seed gives the same world', async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 0, max: 2 ** 40 }), async seed => {
      const first = await world(seed)
      expect(await world(seed)).toBe(first)
      expect(await world(seed + 1)).not.toBe(first)
    }),
    { numRuns: 6, seed: 1, endOnFailure: true },
  )
  expect(promotions).toBeGreaterThan(10)
})
