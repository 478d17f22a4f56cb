/** The samples of `unleash-cost`, as stored in docs/data/unleash-cost.json, and their summary. */
import { median, rangeOf } from '../../measure.mjs'
import { isSaturated } from '../../saturation.mjs'
import { type Mode, PLAIN, type ReadCounts } from '../modes.js'

export const TURNS_PER_ROUND = 2

/** One turn of one process. All processes get the same requests in a round. */
export interface Sample {
  readonly round: number
  /** CPU times in milliseconds. `appCpu` is that of all threads, and `primaryCpu` that of this process's connections. */
  readonly appCpu: number
  readonly mainThreadCpu: number
  readonly primaryCpu: number
  /** The machine's utilisation, from 0 to 1. */
  readonly busy: number
  readonly reads: ReadCounts
  /** The latency of each GET of a browser, and of each request that changes a flag. */
  readonly readsMs: readonly number[]
  readonly writesMs: readonly number[]
  readonly missed: number
  readonly errors: readonly string[]
}

export interface Series {
  readonly mode: Mode
  /** The version of the build given with `--baseline`. Absent for this checkout. */
  readonly baseline?: string | undefined
  readonly peakMb: number
  readonly samples: readonly Sample[]
}

export interface Result {
  readonly machine: { readonly cores: number }
  readonly unleash: string
  readonly rate: number
  readonly rounds: number
  readonly warmUp: number
  readonly series: readonly Series[]
}

/** A figure over all turns, and its lowest and highest value in a round. */
export type Figure = Readonly<Record<'overall' | 'min' | 'max', number>>

export interface Row extends Omit<Series, 'samples'> {
  /** Relative to the unchanged application. */
  readonly appCpu: Figure
  readonly mainThreadCpu: Figure
  readonly primaryCpu: Figure
  readonly readsOnPrimary: Figure
  /** Medians. `null` on a saturated machine. */
  readonly readMs: Figure | null
  readonly writeMs: Figure | null
}

type Samples = readonly Sample[]

export const sum = (samples: Samples, of: (sample: Sample) => number): number =>
  samples.reduce((total, sample) => total + of(sample), 0)

export function rowsOf(series: readonly Series[]): Row[] {
  const plain = series.find(({ mode }) => mode === PLAIN)!.samples

  return series.map(({ samples, ...others }) => {
    // Totals and not medians, which would leave out the few turns with a full garbage collection.
    const cpu = (of: (sample: Sample) => number) => figureOf(samples, plain, (own, base) => sum(own, of) / sum(base, of))
    const latency = (key: 'readsMs' | 'writesMs') =>
      isSaturated(samples) ? null : figureOf(samples, plain, own => median(own.flatMap(sample => sample[key])))

    return {
      ...others,
      appCpu: cpu(sample => sample.appCpu),
      mainThreadCpu: cpu(sample => sample.mainThreadCpu),
      primaryCpu: cpu(sample => sample.primaryCpu),
      readsOnPrimary: figureOf(samples, plain, shareOnPrimary),
      readMs: latency('readsMs'),
      writeMs: latency('writesMs'),
    }
  })
}

function figureOf(own: Samples, plain: Samples, compute: (own: Samples, plain: Samples) => number): Figure {
  const inRound = (samples: Samples, round: number) => samples.filter(sample => sample.round === round)
  const rounds = [...new Set(own.map(({ round }) => round))]
  return { overall: compute(own, plain), ...rangeOf(rounds.map(round => compute(inRound(own, round), inRound(plain, round)))) }
}

/** The unchanged application counts no reads. */
function shareOnPrimary(samples: Samples): number {
  const total = sum(samples, ({ reads }) => reads.total)
  return total === 0 ? 1 : 1 - sum(samples, ({ reads }) => reads.onReplica) / total
}
