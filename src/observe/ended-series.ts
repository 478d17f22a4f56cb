/**
 * Prometheus forgets a series that a scrape lacks, but OpenTelemetry's SDK exports a gauge's last value for as long as the process
 * lives. After a switchover, the old primary would stay a usable primary, and hide the death of the new one. The API cannot end a
 * series, and NaN does not survive OTLP's JSON encoding. So each series that ends gets a last value that misleads nobody.
 *
 * A node's `age` becomes positive, as it does in an idle process. The alert rules ignore the node gauges with the same labels then.
 */
import type { Measure, Sample, Snapshot } from './measures.ts'

/** A series as it was last observed. */
interface Series {
  readonly sample: Sample
  /** In milliseconds, on a monotonic clock. */
  readonly at: number
  /** Whether it has been set to 0 since. Once is enough, and an exporter of deltas then drops the series. */
  isZeroed?: boolean
}

/** Two collections can fall within the clock's resolution, and an age of 0 would mean that the series is current. */
const MIN_AGE_MS = 1

const keyOf = ([, labels]: Sample) => JSON.stringify(labels)

/** The series of one gauge, across collections. */
export class EndedSeries {
  readonly #gauge: Measure
  readonly #known = new Map<string, Series>()

  constructor(gauge: Measure) {
    this.#gauge = gauge
  }

  /** Returns the gauge's samples, and a value for each series that has ended. `snapshot` is absent once the exporter is closed. */
  samples(snapshot: Snapshot | undefined, now: number): Sample[] {
    const current = snapshot === undefined ? [] : this.#gauge.samples(snapshot)
    const present = new Set(current.map(keyOf))
    const ended: Sample[] = []

    for (const [key, series] of this.#known) {
      const value = present.has(key) ? undefined : this.#valueAfterEnd(series, snapshot, now)
      if (value === undefined || (value === 0 && series.isZeroed)) continue
      series.isZeroed = value === 0
      ended.push([value, series.sample[1] ?? {}])
    }
    for (const sample of current) this.#known.set(keyOf(sample), { sample, at: now })
    return [...current, ...ended]
  }

  /** `undefined`: the last value stays, because 0 would report a failure that nobody has seen. */
  #valueAfterEnd({ sample: [last, labels = {}], at }: Series, snapshot: Snapshot | undefined, now: number): number | undefined {
    const seconds = Math.max(now - at, MIN_AGE_MS) / 1_000
    const watched = snapshot?.nodes.find(({ node, ageMs }) => node === labels.node && ageMs === 0)

    switch (this.#gauge.name) {
      case 'tidemark.node.age':
        return last + seconds
      case 'tidemark.node.usable':
        // A node that is still watched has another role now.
        return watched === undefined ? undefined : 0
      case 'tidemark.node.staleness':
        // A replica's unknown lag must raise the alert. It cannot grow faster than time, so this is still an upper bound.
        return labels.role === 'replica' && watched?.role === 'replica' ? last + seconds : 0
      case 'tidemark.region.reachable':
        return undefined
      default:
        return 0
    }
  }
}
