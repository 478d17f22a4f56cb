/** The samples of `unleash-cost`, as stored in docs/data/unleash-cost.json. */
import type { Mode, ReadCounts } from '../modes.ts'
import { labelOf } from '../result.ts'

/** Fewer rounds give no figure worth quoting. */
export const MIN_ROUNDS = 8

export type Pace = 'moderate' | 'full'

export interface Sizes {
  /** Requests per variant in the shared process. */
  readonly warmUp: number
  readonly minRounds: number
  /** For all rounds of a pace, and for one variant's polling. */
  readonly seconds: Readonly<Record<Pace | 'idle', number>>
  /** Requests per separate process. */
  readonly alone: Readonly<Record<'warmUp' | 'requests', number>>
}

interface Failures {
  readonly missed: number
  readonly errors: readonly string[]
}

/** One deck of requests in the shared process. */
export interface Turn extends Failures {
  /** The main thread's CPU, including the polling of all variants. */
  readonly cpuMs: number
  readonly seconds: number
  /** The machine's utilisation, from 0 to 1. */
  readonly busy: number
  readonly reads: ReadCounts
  /** The median latency of a browser's GET, and of a request that changes a flag. */
  readonly readMs: number
  readonly writeMs: number
}

/** One variant in a process of its own. */
export interface Alone extends Failures {
  /** CPU per request. */
  readonly primaryMs: number
  readonly otherThreadsMs: number
  readonly yardstickMs: number
  readonly peakMb: number
}

/** What distinguishes the rows. */
export interface RowName {
  readonly mode: Mode
  /** The version of the build given with `--baseline`. Absent for this checkout. */
  readonly baseline?: string | undefined
  /** Marks the second plain variant. Its difference from the first is noise. */
  readonly isControl?: boolean | undefined
}

/** One variant in the shared process, with a turn per round. */
export interface SharedSeries extends RowName, Readonly<Record<Pace, readonly Turn[]>> {
  /** The main thread's CPU without requests, while no other variant polls. */
  readonly idleMsPerSecond: number
}

export interface Series extends SharedSeries {
  readonly alone: Alone
}

export interface Result {
  readonly machine: object
  readonly unleash: string
  readonly rate: number
  readonly isQuick: boolean
  readonly sizes: Sizes
  readonly series: readonly Series[]
}

export const rowLabel = (name: RowName): string => (name.isControl ? `${name.mode} (control)` : labelOf(name))

export function isPublishable({ isQuick, sizes }: Partial<Result>): boolean {
  return sizes !== undefined && sizes.minRounds >= MIN_ROUNDS && !isQuick
}
