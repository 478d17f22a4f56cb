import type { Counter, Gauge, Histogram, Registry } from 'prom-client'
import { listen } from '../core/events/events.ts'
import { BUCKETS_MS } from '../core/events/histogram.ts'
import { checkDatabase } from '../core/support/check-database.ts'
import { having } from '../core/support/kinds.ts'
import { checkOptions } from '../core/support/options.ts'
import { builtInPeers, oldPeerError, requirePeer } from '../core/support/require-peer.ts'
import { queueMicrotask } from '../core/time/timers.ts'
import type { Observed } from '../database/observed.ts'
import { Exported } from './exported.ts'
import { ADDED_LATENCY, MEASURES, type Measure, type Snapshot, snapshotOf } from './measures.ts'

export interface PrometheusOptions {
  /** The registry to use. Default: prom-client's global registry. */
  readonly register?: Registry
}

/** A running exporter. */
export interface Exporter {
  /** Removes this database's metrics. Idempotent. */
  close(): void
}

const exported = new Exported<Registry>('registry')

/**
 * Exports all metrics of a database to Prometheus, with the label `db`. Several databases may share a registry if
 * their names differ; otherwise this rejects with `ConfigurationError`. Needs the optional peer `prom-client`;
 * rejects with `MissingPeerError` without it. Only the histogram of the time that reads wait for replication costs
 * something for each read. All other metrics are computed when Prometheus scrapes them.
 *
 * ```ts
 * import { register } from 'prom-client'
 * import { prometheus } from 'tidemark/observe'
 *
 * await prometheus(db)
 * app.get('/metrics', async (_req, res) => res.type(register.contentType).send(await register.metrics()))
 * ```
 */
export async function prometheus(db: Observed, options: PrometheusOptions = {}): Promise<Exporter> {
  checkDatabase('prometheus()', db, 'status')
  checkOptions('prometheus()', options, { register: having('a prom-client registry', 'registerMetric') })
  const client = await loadClient()
  // Versions that collect without promises ignore `collect()`, and would export no values.
  if (typeof new client.Registry().metrics() === 'string') throw oldPeerError('prom-client', '15', 'prometheus()')

  const register = options.register ?? client.register
  const isNew = exported.of(register) === undefined
  const snapshots = snapshotsOf(register)
  for (const measure of MEASURES) {
    // A registry accepts each metric name only once. If the application has cleared the registry, register the metric again.
    if (isNew || register.getSingleMetric(nameOf(measure)) === undefined) registerMeasure(measure, snapshots, client, register)
  }

  const name = prometheusName(ADDED_LATENCY.name, ADDED_LATENCY.unit, 'histogram')
  const histogram =
    (register.getSingleMetric(name) as Histogram<'db'> | undefined) ??
    new client.Histogram({
      name,
      help: ADDED_LATENCY.help,
      labelNames: ['db'],
      buckets: BUCKETS_MS.map(ms => ms / 1_000),
      registers: [register],
    })

  const leave = exported.add(register, db)
  const own = histogram.labels({ db: db.name })
  const unlisten = listen(db.name, { 'tidemark:read': ({ waitedMs }) => own.observe(waitedMs / 1_000) })
  return {
    close() {
      if (!leave()) return
      unlisten()
      histogram.remove({ db: db.name })
    },
  }
}

async function loadClient(): Promise<typeof import('prom-client')> {
  if (builtInPeers.has('prom-client')) return requirePeer('prom-client', 'tidemark')
  // Bundlers accept a missing package if its import is within a `try`.
  try {
    return await import('prom-client')
  } catch {
    return requirePeer('prom-client', 'prometheus() of tidemark/observe')
  }
}

type Snapshots = () => ReadonlyMap<string, Snapshot>

/** Snapshots by database name. A registry collects all metrics within one turn of the event loop, so they share one snapshot. */
function snapshotsOf(register: Registry): Snapshots {
  let taken: ReadonlyMap<string, Snapshot> | undefined
  return () => {
    if (taken === undefined) {
      taken = new Map([...(exported.of(register) ?? [])].map(db => [db.name, snapshotOf(db)]))
      queueMicrotask(() => {
        taken = undefined
      })
    }
    return taken
  }
}

function registerMeasure(measure: Measure, snapshots: Snapshots, client: typeof import('prom-client'), register: Registry): void {
  const Metric = measure.kind === 'counter' ? client.Counter : client.Gauge
  new Metric({
    name: nameOf(measure),
    help: measure.help,
    labelNames: ['db', ...measure.labels],
    registers: [register],
    // The snapshot has the current totals, so each scrape sets the metric anew.
    collect() {
      const metric = this as Counter | Gauge
      metric.reset()
      for (const [db, snapshot] of snapshots()) {
        for (const [value, labels] of measure.samples(snapshot)) metric.inc({ db, ...labels }, value)
      }
    },
  })
}

function nameOf({ name, unit, kind }: Measure): string {
  return prometheusName(name, unit, kind)
}

/** The metric's name by Prometheus' guide "Metric and label naming". */
export function prometheusName(name: string, unit: string, kind: 'counter' | 'gauge' | 'histogram'): string {
  const base = name.replaceAll('.', '_')
  const withUnit = unit === 's' ? `${base}_seconds` : unit === 'By' ? `${base}_bytes` : base
  return kind === 'counter' ? `${withUnit}_total` : withUnit
}
