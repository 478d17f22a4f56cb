import { formatIndices } from './index-list.ts'
import type { Played } from './play-schedule.ts'
import type { SeedWorld } from './seed-worlds.ts'
import { shrink } from './shrink.ts'

export interface Shrunk {
  /** The run with only the steps that the violation needs. */
  readonly played: Played
  /** The indices of these steps, in the form for `--keep`. */
  readonly keep: string
}

/**
 * Finds a small part of a world's schedule that still breaks `rule`. It removes requests and faults. The world itself (servers,
 * routers, users) stays the same. `stop` limits the search.
 */
export async function shrinkSeed(world: SeedWorld, rule: string, stop: () => boolean): Promise<Shrunk> {
  const all = Array.from({ length: world.steps }, (_, index) => index)
  const breaks = async (indices: readonly number[]) => {
    const { violations } = await world.play(indices)
    return violations.some(violation => violation.rule === rule)
  }
  const kept = await shrink(all, breaks, { stop })
  return { played: await world.play(kept), keep: formatIndices(kept) }
}
