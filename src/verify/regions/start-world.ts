import { type Regions, startRegions } from '../../testing/index.ts'
import { PUBLICATIONS, setClock, VERSIONS_SCHEMA } from './versions.ts'

/** Round-trip times between the regions, in ms, as in a real network between Frankfurt, Virginia and Singapore. */
export const DISTANCES = [
  ['eu', 'us', 90],
  ['eu', 'ap', 160],
  ['us', 'ap', 220],
] as const

/** How many milliseconds the clock that stamps a region's rows is ahead of the true time. Negative: it is behind. */
export const CLOCKS: Readonly<Record<string, number>> = { eu: 0, us: 3_000, ap: -3_000 }

/** Starts three regions, each with a primary and a replica. Needs PostgreSQL 17 or later. Throws what `startRegions` throws. */
export async function startWorld(signal?: AbortSignal, settings?: Readonly<Record<string, string>>): Promise<Regions> {
  const regions = await startRegions({
    regions: ['eu', 'us', 'ap'],
    replicas: 1,
    schema: VERSIONS_SCHEMA,
    publications: PUBLICATIONS,
    settings,
    signal,
  })
  for (const [a, b, ms] of DISTANCES) await regions.distance(a, b, ms)
  for (const [region, aheadMs] of Object.entries(CLOCKS)) await setClock(regions.cluster(region), aheadMs)
  return regions
}
