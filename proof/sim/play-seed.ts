import type { SeedReport } from './seed-report.js'
import type { SeedWorld } from './seed-worlds.js'

/** Plays one world of a seed, and judges the result. The same world gives the same report on every machine. */
export async function playSeed(world: SeedWorld): Promise<SeedReport> {
  const { violations, coverage, operations } = await world.play()
  const { seed, hasRegions, hasCommitWait } = world
  return { seed, hasRegions, hasCommitWait, ops: operations, violations, coverage }
}
