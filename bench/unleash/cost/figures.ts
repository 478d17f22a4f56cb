/** Computes a variant's figures. Each needs `all` variants of the run, also those that a table leaves out. */
import { REQUESTS_PER_DECK } from '../mix.ts'
import { PLAIN } from '../modes.ts'
import type { Pace, Series, SharedSeries } from './result.ts'

export interface MainThread {
  readonly msPerRequest: number
  readonly ratio: number
  /** The standard error of `ratio`. A single round has none. */
  readonly error: number | undefined
}

export const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0)
const mean = (values: readonly number[]) => sum(values) / values.length

/** Tidemark is compared with both plain variants, which is less noisy. The control is compared with the first. */
function referencesOf<S extends SharedSeries>(own: S, all: readonly S[]): S[] {
  return all.filter(({ mode, isControl }) => mode === PLAIN && !(isControl && own.mode === PLAIN))
}

/** In milliseconds per second. The lower of the plain figures is the idle process's, because noise only adds to it. */
export function pollingOf(own: SharedSeries, all: readonly SharedSeries[]): number {
  if (own.mode === PLAIN) return 0
  return own.idleMsPerSecond - Math.min(...referencesOf(own, all).map(each => each.idleMsPerSecond))
}

/** The CPU of each turn, without the other variants' polling but with the variant's own. */
function costsOf(own: SharedSeries, all: readonly SharedSeries[], pace: Pace): number[] {
  const othersMsPerSecond = sum(all.map(each => pollingOf(each, all))) - pollingOf(own, all)
  return own[pace].map(({ cpuMs, seconds }) => cpuMs - othersMsPerSecond * seconds)
}

/** A ratio of totals, because a median would leave out the few turns with a full garbage collection. */
export function mainThreadOf(own: SharedSeries, all: readonly SharedSeries[], pace: Pace): MainThread {
  const costs = costsOf(own, all, pace)
  const references = referencesOf(own, all).map(each => costsOf(each, all, pace))
  const plain = costs.map((_, round) => mean(references.map(each => each[round]!)))
  const ratio = sum(costs) / sum(plain)

  // Each turn is paired with the plain turns of its round, so a drift of the machine's speed adds no error.
  const variance = mean(costs.map((cost, round) => (cost - ratio * plain[round]!) ** 2))
  const error = costs.length > 1 ? Math.sqrt(variance / (costs.length - 1)) / mean(plain) : undefined
  return { msPerRequest: mean(costs) / REQUESTS_PER_DECK, ratio, error }
}

/** The primary's CPU relative to plain Knex, corrected for the machine's speed. */
export function primaryShareOf(own: Series, all: readonly Series[]): number {
  const cost = ({ alone }: Series) => alone.primaryMs / alone.yardstickMs
  return cost(own) / mean(referencesOf(own, all).map(cost))
}

/** A plain variant counts no reads. */
export function replicaShareOf(own: SharedSeries, pace: Pace): number {
  const reads = own[pace].map(turn => turn.reads)
  return sum(reads.map(each => each.onReplica)) / Math.max(1, sum(reads.map(each => each.total)))
}
