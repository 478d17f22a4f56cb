/** The worlds that belong to a seed: one cluster, one with commit wait, one with shared writes, and several regions that take writes. */

import { drawCopies } from './copies.ts'
import { drawCommitWait } from './draw-commit-wait.ts'
import { drawOverload } from './draw-overload.ts'
import { drawSchedule } from './draw-schedule.ts'
import { drawSharedWrites } from './draw-shared-writes.ts'
import { drawStoreCuts } from './draw-store-cuts.ts'
import { type Focus, isInFocus } from './focus.ts'
import { type Played, playSchedule } from './play-schedule.ts'
import { drawQuorumOutage } from './quorum-outage.ts'
import { drawRegions } from './regions/draw-regions.ts'
import { playRegions } from './regions/play-regions.ts'
import { drawRequestPages } from './request-pages.ts'
import type { Schedule } from './schedule.ts'

/** A world that is drawn and not played yet. */
export interface SeedWorld {
  readonly seed: number
  /** Whether it has several regions that take writes. */
  readonly hasRegions: boolean
  readonly hasCommitWait?: boolean
  readonly hasSharedWrites?: boolean
  /** The world in one line of text. */
  readonly summary: string
  readonly steps: number
  /** Plays the steps at these indices. Default: all. */
  play(kept?: readonly number[]): Promise<Played>
}

interface AnySchedule<S> {
  readonly seed: number
  readonly world: { readonly summary: string }
  readonly steps: readonly S[]
}

/** Of so many seeds, one also plays its world with several regions. Two others play those with commit wait and shared writes. */
const REGIONS_EVERY = 4
/** Of so many seeds, one has the world of `quorum-outage.ts` as its cluster. */
const QUORUM_OUTAGE_EVERY = 32

/** The worlds that a run plays for this seed. None if the seed is not in focus. */
export function worldsToPlay(seed: number, ops: number, focus: Focus | undefined): readonly SeedWorld[] {
  if (focus?.regions) return [severalRegions(seed)]
  if (focus?.commitWait) return [withCommitWait(seed, ops)]
  if (focus?.sharedWrites) return [withSharedWrites(seed, ops)]
  const schedule = drawOneCluster(seed, ops)
  if (focus !== undefined && !isInFocus(schedule, focus)) return []
  const world = seedWorld(schedule, playSchedule, false)
  if (focus === undefined && seed % REGIONS_EVERY === 2) return [world, withCommitWait(seed, ops)]
  if (focus === undefined && seed % REGIONS_EVERY === 3) return [world, withSharedWrites(seed, ops)]
  return focus === undefined && seed % REGIONS_EVERY === 0 ? [world, severalRegions(seed)] : [world]
}

export function oneCluster(seed: number, ops: number): SeedWorld {
  return seedWorld(drawOneCluster(seed, ops), playSchedule, false)
}

export function drawOneCluster(seed: number, ops: number): Schedule {
  if (seed % QUORUM_OUTAGE_EVERY === 21) return drawQuorumOutage(seed, ops)
  return drawCopies(drawRequestPages(drawStoreCuts(drawOverload(drawSchedule(seed, ops)))))
}

export function withCommitWait(seed: number, ops: number): SeedWorld {
  return { ...seedWorld(drawCommitWait(seed, ops), playSchedule, false), hasCommitWait: true }
}

export function withSharedWrites(seed: number, ops: number): SeedWorld {
  return { ...seedWorld(drawSharedWrites(seed, ops), playSchedule, false), hasSharedWrites: true }
}

export function severalRegions(seed: number): SeedWorld {
  return seedWorld(drawRegions(seed), playRegions, true)
}

function seedWorld<P, S extends AnySchedule<P>>(
  schedule: S,
  play: (schedule: S) => Promise<Played>,
  hasRegions: boolean,
): SeedWorld {
  const { seed, world, steps } = schedule
  return {
    seed,
    hasRegions,
    summary: world.summary,
    steps: steps.length,
    play: kept => play(kept === undefined ? schedule : withSteps(schedule, kept)),
  }
}

/** The schedule with only the steps at these indices. */
export function withSteps<P, S extends { readonly steps: readonly P[] }>(schedule: S, indices: readonly number[]): S {
  return { ...schedule, steps: indices.map(index => schedule.steps[index]!) }
}
