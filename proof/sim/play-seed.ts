import type { SeedReport } from './seed-report.ts'
import type { SeedWorld } from './seed-worlds.ts'

/** Plays one world of a seed, and judges the result. The same world gives the same report on every machine. */
export async function playSeed(world: SeedWorld): Promise<SeedReport> {
  const { violations, coverage, operations, broken } = await world.play()
  const { seed, hasRegions, hasCommitWait, hasSharedWrites } = world
  const place = broken.length === 0 ? 'worlds inside the model' : 'worlds outside the model'
  const kind = { hasRegions, hasCommitWait, hasSharedWrites }
  return { seed, ...kind, ops: operations, violations, broken, coverage: { ...coverage, [place]: 1 } }
}
