/**
 * The fault model: what Tidemark assumes of servers and operators (docs/operation/failover.md, "What Tidemark assumes"). Half of the worlds
 * are kept inside it, and half of those have an authority. The other worlds may break any assumption.
 */
import { Random } from './random.ts'
import type { Fault, FaultStep, ModelPlan, World } from './schedule.ts'

/**
 * - `durability`: a primary keeps its commits through a crash, and no LSN or GTID is given to a second commit.
 * - `one-timeline`: the old primary is shut off before a promotion, and an abandoned timeline never returns.
 * - `commit-order`: replicas with GTIDs commit in the primary's order.
 * - `standbys-first`: other regions get a commit only when the region's own standbys have it.
 */
export type Assumption = 'durability' | 'one-timeline' | 'commit-order' | 'standbys-first'

/** Decides whether a seed stays inside the model. It has its own random generator, so the other worlds do not change. */
export function drawModel(seed: number, world: World): World {
  const random = new Random(Math.imul(seed, 0x2547abc3))
  if (!random.chance(0.5)) return world
  const model: ModelPlan = random.chance(0.5) ? 'with an authority' : 'without an authority'
  const summary = `${world.summary.replace('asynchronous', 'synchronous')}; inside the model, ${model}`
  return { ...world, summary, model, asyncCommit: false }
}

/** Inside the model, each promotion becomes a single failover. An authority often has trouble just when it is needed. */
export function fitFaults(random: Random, { model }: World, steps: FaultStep[]): FaultStep[] {
  if (model === undefined) return steps
  return steps.flatMap(step => {
    const fault = asSingleFailover(step.fault, random)
    const isNeeded = fault.name === 'failover' || fault.name === 'router-restart'
    if (model !== 'with an authority' || !random.chance(isNeeded ? 0.5 : 0.05)) return [{ ...step, fault }]
    const trouble: Fault = { name: 'authority-fails', how: random.pick(['slow', 'fails', 'hangs']), ms: 100 + random.around(500) }
    return [
      { ...step, at: Math.max(0, step.at - random.around(50)), fault: trouble },
      { ...step, fault },
    ]
  })
}

function asSingleFailover(fault: Fault, random: Random): Fault {
  if (fault.name !== 'failover' && fault.name !== 'split' && fault.name !== 'stray') return fault
  const promote = [fault.promote].flat().slice(0, 1)
  return { name: 'failover', promote, inTurn: false, afterMs: random.int(5, 150), comesBack: 'as-standby', ms: fault.ms }
}

/** Where a world stood, in words. `broken`: the assumptions that it has broken. */
export function placeOf(broken: readonly Assumption[]): string {
  return broken.length === 0 ? 'inside the model' : `outside the model (${broken.join(', ')})`
}
