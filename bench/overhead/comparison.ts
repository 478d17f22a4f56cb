/** Turns the rounds of a variant and of the two plain pools into a row. */
import { rangeOf, round, spread } from '../measure.mjs'
import type { Cost } from './protocol.ts'

/** The share by which the two plain pools may differ. */
const CONTROL_TOLERANCE = 0.05

export interface Comparison {
  /** The throughput, relative to the plain pools. */
  readonly median: number
  readonly min: number
  readonly max: number
  readonly cpu: {
    readonly baselineUs: number
    readonly ownUs: number
    /** The geometric mean of the rounds' ratios. */
    readonly ratio: number
    /** The standard error of `ratio`. A single round has none. */
    readonly error: number | undefined
    readonly min: number
    readonly max: number
  }
  /** The CPU of the second plain pool, relative to the first. */
  readonly control: { readonly ratio: number; readonly isOff: boolean }
}

/** Each ratio is taken within a round. The baseline is the mean of both plain pools, which makes it less noisy. */
export function compare(own: readonly Cost[], plain: readonly Cost[], control: readonly Cost[]): Comparison {
  const baseline = (key: keyof Cost) => plain.map((cost, at) => geometricMean([cost[key], control[at]![key]]))
  const column = (costs: readonly Cost[], key: keyof Cost) => costs.map(cost => cost[key])

  const cpuRatios = divide(column(own, 'cpuUs'), baseline('cpuUs'))
  const cpu = {
    baselineUs: round(geometricMean(baseline('cpuUs')), 1),
    ownUs: round(geometricMean(column(own, 'cpuUs')), 1),
    ratio: round(geometricMean(cpuRatios), 3),
    error: cpuRatios.length > 1 ? round(standardError(cpuRatios), 3) : undefined,
    ...rangeOf(cpuRatios),
  }

  const throughput = spread(divide(baseline('wallUs'), column(own, 'wallUs')))
  const controlRatio = geometricMean(divide(column(control, 'cpuUs'), column(plain, 'cpuUs')))
  const isOff = Math.abs(controlRatio - 1) > CONTROL_TOLERANCE
  return { ...throughput, cpu, control: { ratio: round(controlRatio, 3), isOff } }
}

function divide(dividends: readonly number[], divisors: readonly number[]): number[] {
  return dividends.map((dividend, at) => dividend / divisors[at]!)
}

function mean(values: readonly number[]): number {
  return values.reduce((sum, value) => sum + value, 0) / values.length
}

function geometricMean(values: readonly number[]): number {
  return Math.exp(mean(values.map(Math.log)))
}

/** The standard error of the geometric mean: that of the logarithms is a relative error. */
function standardError(values: readonly number[]): number {
  const center = geometricMean(values)
  const variance = mean(values.map(value => Math.log(value / center) ** 2))
  return center * Math.sqrt(variance / (values.length - 1))
}
