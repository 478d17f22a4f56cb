/** Pages: one session reads the same keys again and again while they are written. It must never see an older value. */
import { primary } from '../../src/core/routing/primary.ts'
import { singleReplica } from '../../src/modes/strategies/single-replica.ts'
import { valuesOf } from './actions.ts'
import { type Facts, mayMiss } from './excuses.ts'
import { beginOutside } from './outsiders.ts'
import { OWN_RULES, type Violations } from './own-rules.ts'
import { Random } from './random.ts'
import type { Noted } from './recorder.ts'
import type { PageStep, Step } from './schedule.ts'
import type { SimWorld } from './sim-world.ts'

const READS = 6

/** Pages beside some of the held writes. The others stay undisturbed, since a page makes its router ask the primary. */
export function drawPages(seed: number, steps: readonly Step[]): PageStep[] {
  const random = new Random(Math.imul(seed, 0x2c1b3c6d))
  const server = () => (random.chance(0.5) ? 'any' : random.chance(0.25) ? 'primary' : random.below(6))
  return steps.flatMap(step => {
    if (step.kind !== 'held-write' || !random.chance(0.3)) return []
    const { at, router, keys } = step
    return [{ kind: 'page', at, router, keys, pauseMs: random.pick([0, 2, 10]), servers: Array.from({ length: READS }, server) }]
  })
}

/** Never rejects. */
export async function readPage({ router, keys, pauseMs, servers }: PageStep, world: SimWorld): Promise<void> {
  const { simulation, tally } = world
  const { running } = world.routers[router]!
  if (running === undefined) return
  const session = running.db.session(undefined, { guarantee: 'commit-wait' })
  const earlier: Noted[] = []
  for (const server of servers) {
    if (world.routers[router]!.running !== running) return
    const { nodes } = running.db.core.cluster
    const first = typeof server === 'number' ? singleReplica(nodes[server % nodes.length]!.id, 0) : []
    const before = session.lastOutcome?.node
    const rows = session.read(keys, { ladder: server === 'any' ? undefined : [...first, primary()] })
    const noted = Object.assign(beginOutside('reader', world), { asked: 'commit-wait', mayDegrade: true, earlier: [...earlier] })
    try {
      noted.reads = valuesOf(await rows)
      const { node, rung, guarantee, possiblyLost } = session.lastOutcome!
      Object.assign(noted, { status: 'ok', achieved: guarantee, path: rung, reportsLoss: possiblyLost })
      noted.primaries = running.primaries.slice(-1)
      noted.mixes = world.mixesSince(noted.start)
      earlier.push(noted)
      if (before !== undefined && rung === 'replica') tally.add(`commit wait: caller ${node === before ? 'stayed' : 'moved'}`)
    } catch {
      noted.status = 'failed'
    }
    noted.end = simulation.now()
    await simulation.sleep(pauseMs)
  }
}

/** A value that a failover has lost is not owed. */
export function checkPages(facts: Facts, violations: Violations): void {
  const { operations, truth, excuse } = facts
  for (const read of operations.filter(({ achieved, earlier }) => earlier !== undefined && achieved !== 'eventual')) {
    const rule = read.asked === 'commit-wait' ? 'one-database' : 'request-in-order'
    const shown = new Map(read.reads?.map(([key, value]) => [key, value]))
    for (const by of read.earlier ?? []) {
      for (const [key, value] of by.reads!) {
        if (value === null || !shown.has(key) || !truth.isKept(key, value) || truth.includes(key, shown.get(key)!, value))
          continue
        if (mayMiss(read, { by, key, value }, 'nothing', facts)) continue
        if (truth.shownAt(key, value) > by.end! && excuse('commit-under-way')) continue
        const words = `${OWN_RULES[rule]}; but operation ${read.id} lacks ${value}, which operation ${by.id} had read`
        violations.add(rule, words, [read.id, by.id])
      }
    }
  }
}
