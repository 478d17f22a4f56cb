/** Turns the statistics of a dry run into sentences, for the log and the dashboard. */
import { type HistogramSnapshot, quantile } from '../../core/events/histogram.ts'
import { describeReasons, MIN_READS, percent, type ReadFindings } from '../../core/notices/describe-reasons.ts'

/** "Usually" means in nine samples of ten. */
const USUALLY = 0.9
/** No read or write waits for a replica in a dry run, so one that is behind is polled only this often. */
const LAG_RESOLUTION_MS = 100

export interface DryRunFacts extends ReadFindings {
  /** Samples of the freshest replica's lag. */
  readonly lag: HistogramSnapshot
}

export interface DryRunResult {
  /** One sentence, which begins with "Dry run:". */
  readonly headline: string
  /** The reasons for reads on the primary that take the most time, each with its remedy, and then the lag. */
  readonly details: readonly string[]
}

export function dryRunResult(facts: DryRunFacts): DryRunResult {
  const { total, onPrimary, timeMs } = facts.reads
  if (total < MIN_READS) {
    return { headline: `Dry run: too few reads to judge (${total} of at least ${MIN_READS}).`, details: [] }
  }

  const share = percent(onPrimary['replicas-off'] ?? 0, total)
  const ofTime = timeMs.total > 0 ? `, and ${percent(timeMs.onPrimary['replicas-off'] ?? 0, timeMs.total)} of the read time` : ''
  const headline = `Dry run: replicas could serve ${share} of ${total.toLocaleString('en')} reads with ${modeOf(facts)}${ofTime}.`
  return { headline, details: [...describeReasons(facts), ...describeLag(facts)] }
}

function modeOf({ guarantee }: DryRunFacts): string {
  if (guarantee === 'commit-wait') return 'commit wait'
  return guarantee === 'latest' ? 'the guarantee latest' : 'sessions'
}

function describeLag({ lag, guarantee }: DryRunFacts): string[] {
  if (lag.count === 0) return []
  const cost = guarantee === 'commit-wait' ? ' Once replicas are on, each commit will wait for those that keep up.' : ''
  return [`The freshest replica's lag was ${usualLag(lag)}.${cost}`]
}

function usualLag(lag: HistogramSnapshot): string {
  const usualMs = quantile(lag, USUALLY)!
  if (usualMs <= LAG_RESOLUTION_MS) return `usually below about ${LAG_RESOLUTION_MS} ms, the least that a dry run can measure`

  const boundMs = lag.boundsMs.find(each => each > usualMs)
  return boundMs === undefined ? `often ${duration(usualMs)} or more` : `usually below about ${duration(boundMs)}`
}

function duration(ms: number): string {
  return ms < 1_000 ? `${ms} ms` : `${ms / 1_000} s`
}
