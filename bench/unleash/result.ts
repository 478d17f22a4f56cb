/** The benchmark's samples, as stored in docs/data/unleash.json, and their summary. */
import { median, spread } from '../measure.mjs'
import { type Mode, PLAIN } from './modes.ts'

export const LAGS_MS = { minimal: 1, low: 10, spike: 2_000 }
export type Phase = keyof typeof LAGS_MS
export const PHASES: readonly Phase[] = ['minimal', 'low', 'spike']

/** Numbers of requests. */
export type Sizes = Readonly<Record<Phase | 'warmUp' | 'settle', number>>

export interface Sample {
  /** In milliseconds per second, as measured. */
  readonly primaryCpu: number
  readonly appCpu: number
  readonly proxyCpu: number
  readonly yardstickMs: number
  /** The machine's utilisation, from 0 to 1, including other programs. */
  readonly busy: number
  readonly replicaShare: number
  readonly checked: number
  readonly missed: number
  readonly errors: readonly string[]
}

export interface Turn extends Readonly<Record<Phase, Sample>> {
  readonly mode: Mode
  /** The version of the build given with `--baseline`. Absent for this checkout. */
  readonly baseline?: string | undefined
}

export interface Result {
  readonly machine: object
  readonly unleash: string
  readonly rate: number
  readonly rounds: number
  readonly sizes: Sizes
  readonly turns: readonly Turn[]
}

export interface Row extends Pick<Turn, 'mode' | 'baseline'> {
  readonly phase: Phase
  /** Relative to the unchanged application, and corrected by the yardstick. */
  readonly primary: Readonly<Record<'median' | 'min' | 'max', number>>
  readonly primaryCpu: number
  readonly replicaShare: number
  readonly checked: number
  readonly missed: number
  readonly errors: number
}

const primaryCost = (sample: Sample) => sample.primaryCpu / sample.yardstickMs

export const labelOf = ({ mode, baseline }: Pick<Turn, 'mode' | 'baseline'>): string =>
  baseline === undefined ? mode : `${mode} (${baseline})`

/** One row per mode and build. */
export function rowsOf(turns: readonly Turn[], phase: Phase): Row[] {
  const samplesOf = (label: string) => turns.filter(turn => labelOf(turn) === label).map(turn => turn[phase])
  const plain = samplesOf(PLAIN)

  return [...new Map(turns.map(turn => [labelOf(turn), turn]))].map(([label, { mode, baseline }]) => {
    const samples = samplesOf(label)
    const relative = samples.map(sample => primaryCost(sample) / median(plain.map(primaryCost)))
    const total = (of: (sample: Sample) => number) => samples.reduce((sum, sample) => sum + of(sample), 0)
    return {
      mode,
      baseline,
      phase,
      primary: spread(relative),
      primaryCpu: median(samples.map(sample => sample.primaryCpu)),
      replicaShare: median(samples.map(sample => sample.replicaShare)),
      checked: total(sample => sample.checked),
      missed: total(sample => sample.missed),
      errors: total(sample => sample.errors.length),
    }
  })
}

/** Without the rows of `--baseline`. */
export function currentRows({ turns }: Result, phase: Phase): Row[] {
  return rowsOf(turns, phase).filter(({ baseline }) => baseline === undefined)
}
