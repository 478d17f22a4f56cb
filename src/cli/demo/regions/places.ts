/** The regions of the demo, and how far they are from each other. */

export const REGIONS = ['eu', 'us', 'ap'] as const
export type Region = (typeof REGIONS)[number]

/** The region that the policy `home-region` always uses. */
export const HOME: Region = 'eu'

export interface Place {
  readonly city: string
  /** Degrees to the east. */
  readonly longitude: number
  /** Degrees to the north. */
  readonly latitude: number
}

export const PLACES: Readonly<Record<Region, Place>> = {
  eu: { city: 'Frankfurt', longitude: 8.7, latitude: 50.1 },
  us: { city: 'Virginia', longitude: -77.5, latitude: 39 },
  ap: { city: 'Singapore', longitude: 103.8, latitude: 1.3 },
}

/** The time of a network round trip between two regions, in milliseconds. Typical of large cloud providers. */
export const ROUND_TRIPS: readonly { readonly ends: readonly [Region, Region]; readonly ms: number }[] = [
  { ends: ['eu', 'us'], ms: 92 },
  { ends: ['eu', 'ap'], ms: 158 },
  { ends: ['us', 'ap'], ms: 216 },
]

/** Without it, a busy machine can take longer for a request than for replication, and no policy would miss a write. */
export const REPLICA_LAG_MS = 500
