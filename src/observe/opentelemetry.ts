import type { Attributes, BatchObservableCallback, Meter, Observable } from '@opentelemetry/api'
import { type Events, listen } from '../core/events/events.ts'
import { BUCKETS_MS } from '../core/events/histogram.ts'
import { checkDatabase } from '../core/support/check-database.ts'
import { FLAG, having } from '../core/support/kinds.ts'
import { checkOptions } from '../core/support/options.ts'
import { oldPeerError, requirePeer } from '../core/support/require-peer.ts'
import { systemClock } from '../core/time/clock.ts'
import { queueMicrotask } from '../core/time/timers.ts'
import type { Observed } from '../database/observed.ts'
import { EndedSeries } from './ended-series.ts'
import { Exported } from './exported.ts'
import { ADDED_LATENCY, MEASURES, snapshotOf } from './measures.ts'
import type { Exporter } from './prometheus.ts'

export interface OpenTelemetryOptions {
  /** The meter to use. Default: the meter `tidemark` of the global provider. */
  readonly meter?: Meter
  /** Whether to add attributes to the active span of each read. Default true. */
  readonly spans?: boolean
}

const exported = new Exported<Meter>('meter')

/**
 * Exports all metrics of a database through OpenTelemetry. Also adds attributes to the active span of each read: `tidemark.node`,
 * `tidemark.rung` (how the read was served), `tidemark.guarantee`, `tidemark.waited_ms` and `tidemark.possibly_lost`.
 *
 * Each metric has the attribute `db.system.name`, from the semantic conventions. The database's `name` is in `tidemark.db`,
 * and in `db`, which the alert rules and the Grafana dashboard use to distinguish databases.
 *
 * The SDK keeps exporting a gauge's series after it has ended, as when a server changes its role or the process is idle. Such a
 * series is set to 0 where that reports no failure. In your own queries, ignore a node's series while `tidemark.node.age` is
 * above 0 for the same attributes, as the alert rules do.
 *
 * Several databases may share a meter if their names differ; otherwise this rejects with `ConfigurationError`. Needs the optional
 * peer `@opentelemetry/api`; rejects with `MissingPeerError` without it. Without an SDK the API does nothing, at almost no cost.
 */
export async function openTelemetry(db: Observed, options: OpenTelemetryOptions = {}): Promise<Exporter> {
  checkDatabase('openTelemetry()', db, 'status')
  checkOptions('openTelemetry()', options, { meter: having('an OpenTelemetry meter', 'createHistogram'), spans: FLAG })
  const api = await loadApi()
  const meter = options.meter ?? api.metrics?.getMeter('tidemark')
  if (meter === undefined) throw oldPeerError('@opentelemetry/api', '1.9', 'openTelemetry()')
  const leave = exported.add(meter, db)
  const common: Attributes = { 'db.system.name': db.system, 'tidemark.db': db.name, db: db.name }
  const stopMetrics = observeMeasures(db, meter, common)

  const latency = meter.createHistogram(ADDED_LATENCY.name, {
    unit: ADDED_LATENCY.unit,
    description: ADDED_LATENCY.help,
    advice: { explicitBucketBoundaries: BUCKETS_MS.map(ms => ms / 1_000) },
  })
  const unlisten = listen(db.name, {
    'tidemark:read': outcome => {
      latency.record(outcome.waitedMs / 1_000, common)
      if (options.spans !== false) api.trace.getActiveSpan()?.setAttributes(spanAttributes(outcome))
    },
  })
  return {
    close() {
      if (!leave()) return
      unlisten()
      stopMetrics()
    },
  }
}

async function loadApi(): Promise<typeof import('@opentelemetry/api')> {
  // Bundlers accept a missing package if its import is within a `try`.
  try {
    return await import('@opentelemetry/api')
  } catch {
    return requirePeer('@opentelemetry/api', 'openTelemetry() of tidemark/observe')
  }
}

/** Registers one callback for all metrics, so that each collection uses one snapshot. */
function observeMeasures(db: Observed, meter: Meter, common: Attributes): () => void {
  const instruments = MEASURES.map(measure => {
    const create = measure.kind === 'counter' ? 'createObservableCounter' : 'createObservableGauge'
    const { unit, help: description } = measure
    const series = measure.kind === 'gauge' ? new EndedSeries(measure) : undefined
    return { measure, series, observable: meter[create](measure.name, { unit, description }) as Observable }
  })
  const observables = instruments.map(({ observable }) => observable)
  let isClosed = false

  const callback: BatchObservableCallback = result => {
    const snapshot = isClosed ? undefined : snapshotOf(db)
    const now = systemClock.now()
    for (const { measure, series, observable } of instruments) {
      const samples = series?.samples(snapshot, now) ?? (snapshot === undefined ? [] : measure.samples(snapshot))
      for (const [value, labels] of samples) result.observe(observable, value, { ...common, ...labels })
    }
    // One collection after `close()` ends all series. The SDK is iterating over its callbacks, so the removal waits.
    if (isClosed) queueMicrotask(() => meter.removeBatchObservableCallback(callback, observables))
  }
  meter.addBatchObservableCallback(callback, observables)
  return () => {
    isClosed = true
  }
}

function spanAttributes(outcome: Events['tidemark:read']): Attributes {
  return {
    'tidemark.node': outcome.node,
    'tidemark.rung': outcome.rung,
    'tidemark.guarantee': outcome.guarantee,
    'tidemark.waited_ms': outcome.waitedMs,
    'tidemark.possibly_lost': outcome.possiblyLost,
  }
}
