/** Finds regions whose newest writes do not arrive in another region, although every server seems well. */
import { setTimeout as sleep } from 'node:timers/promises'
import { splitTimeline } from '../../../core/position/timeline.ts'
import type { Driver } from '../driver/driver.ts'
import type { Server } from './group-by-region.ts'
import { onConnection, type ServerFacts } from './inspect.ts'
import { queryPositions } from './region-facts.ts'

/** Between continents, writes take less than a second to arrive. */
const ARRIVAL_MS = 3_000
const POLL_EVERY_MS = 250

interface RegionPrimary extends Server {
  readonly facts: ServerFacts & { readonly region: NonNullable<ServerFacts['region']> }
}

/**
 * Returns, for the primary of each region, the other regions' primaries whose last position has not arrived there. If a
 * position is missing, waits up to {@link ARRIVAL_MS} for it. The keys and values are the names of nodes.
 */
export async function findLateRegions(
  servers: readonly Server[],
  driver: Driver,
): Promise<ReadonlyMap<string, readonly string[]>> {
  const primaries = servers.flatMap(server => primaryIn(server) ?? [])
  const late = primaries.map(async here => {
    const others = primaries.filter(({ facts }) => facts.system !== here.facts.system)
    const missing = await stillMissing(here, others, driver).catch(() => [])
    return [here.spec.id, missing.map(({ spec }) => spec.id)] as const
  })
  return new Map(await Promise.all(late))
}

function primaryIn(server: Server): RegionPrimary | undefined {
  const facts = 'facts' in server.inspection ? server.inspection.facts : undefined
  return facts?.region === undefined || facts.recovering ? undefined : { ...server, facts: { ...facts, region: facts.region } }
}

async function stillMissing(
  here: RegionPrimary,
  others: readonly RegionPrimary[],
  driver: Driver,
): Promise<readonly RegionPrimary[]> {
  const lackedBy = (arrived: ReadonlyMap<string, bigint>) => others.filter(other => !hasArrived(other, arrived))
  const missing = lackedBy(here.facts.region.positions)
  if (missing.length === 0 || here.facts.region.missingRights.includes('SELECT')) return []

  return onConnection(here.spec, driver, async client => {
    const deadline = performance.now() + ARRIVAL_MS
    for (;;) {
      const left = lackedBy(await queryPositions(client))
      if (left.length === 0 || performance.now() > deadline) return left
      await sleep(POLL_EVERY_MS)
    }
  })
}

/** Whether the last position that a region has written for its newest history is in `arrived`. */
function hasArrived({ facts: { system, region } }: RegionPrimary, arrived: ReadonlyMap<string, bigint>): boolean {
  const own = [...region.positions].filter(([timeline]) => splitTimeline(timeline)?.system === system)
  const [newest] = own.toSorted(([a], [b]) => splitTimeline(b)!.timelineId - splitTimeline(a)!.timelineId)
  return newest === undefined || (arrived.get(newest[0]) ?? -1n) >= newest[1]
}
