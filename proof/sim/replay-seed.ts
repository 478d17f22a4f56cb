import { EXIT } from '../../src/cli/command.ts'
import { UsageError } from '../../src/cli/errors.ts'
import type { Terminal } from '../../src/cli/terminal.ts'
import { placeOf } from './fault-model.ts'
import { parseIndices } from './index-list.ts'
import type { ReplaySettings } from './options.ts'
import { historyLines, printViolations } from './print-history.ts'
import { oneCluster, type SeedWorld, severalRegions, withCommitWait, withSharedWrites } from './seed-worlds.ts'

/**
 * Plays the worlds of one seed, or some steps of one of them, and prints the history: as text, or as JSON Lines for other tools.
 * Steps and JSON Lines belong to a single world.
 */
export async function replaySeed(settings: ReplaySettings, terminal: Terminal): Promise<number> {
  const { seed, ops, keep, json, regions, commitWait, sharedWrites } = settings
  const draw = commitWait ? withCommitWait : sharedWrites ? withSharedWrites : oneCluster
  const worlds: SeedWorld[] = regions ? [] : [draw(seed, ops)]
  if (regions || (keep === undefined && !json && draw === oneCluster)) worlds.push(severalRegions(seed))
  let violations = 0
  for (const world of worlds) violations += await replay(world, settings, terminal)
  return violations === 0 ? EXIT.OK : EXIT.FAILED
}

/** Returns the number of violations. */
async function replay(world: SeedWorld, { keep, json }: ReplaySettings, terminal: Terminal): Promise<number> {
  const last = world.steps - 1
  const kept = keep === undefined ? undefined : parseIndices(keep, last)
  if (keep !== undefined && kept === undefined) {
    throw new UsageError(`--keep must be a list of steps from 0 to ${last} like 0-3,17, not '${keep}'`)
  }
  const played = await world.play(kept)
  if (json) terminal.print(...played.records.map(record => JSON.stringify(record)))
  else {
    terminal.print(`seed ${world.seed}: ${world.summary}`, ...historyLines(played))
    printViolations(played.violations, terminal)
    terminal.print(`${played.operations} operations, ${played.violations.length} violations, ${placeOf(played.broken)}`)
  }
  return played.violations.length
}
