/**
 * Gives some schedules servers like MySQL's, which number their commits. It has its own random generator, so the other
 * schedules do not change.
 */
import type { Random } from './random.ts'
import type { Fault, Step, World } from './schedule.ts'

/** Of so many seeds, one has such servers. */
const EVERY = 5
/** More origins than a token has room for. */
const RETIRED = 9

interface Drawn {
  readonly world: World
  readonly steps: Step[]
}

export function drawNumbered(seed: number, random: Random, drawn: Drawn): Drawn {
  if (seed % EVERY !== 0) return drawn
  const isInside = drawn.world.model !== undefined
  const numbered = {
    domains: random.chance(0.3) ? 2 : 1,
    retired: random.chance(0.3) ? RETIRED : 0,
    gapChance: random.chance(0.3) && !isInside ? 0.15 : 0,
  }
  const { summary, latest, routers, quorums } = drawn.world
  const traits = [`numbered commits in ${numbered.domains} domains`, ...(numbered.gapChance > 0 ? ['gaps'] : [])]
  const world: World = {
    ...drawn.world,
    summary: [summary.replace(/, by table( on demand)?/, ''), ...traits].join('; '),
    numbered,
    routers: routers.map(router => ({ ...router, latestByTable: false })),
    ...(latest && { latest: { byTable: false } }),
  }
  // A primary that loses what its replicas have applied is beyond what quorums protect against.
  if (isInside || quorums || random.chance(0.6)) return { world, steps: drawn.steps }
  const fault: Fault = { name: 'lose-tail', commits: random.int(1, 4), ms: random.int(20, 400) }
  return { world, steps: [...drawn.steps, { kind: 'fault', at: random.pick(drawn.steps).at, fault }] }
}
