/** Fills a pool under OpenTelemetry's instrumentation of `pg`, lets it rest, and prints the gauge of its connections. */
import { createRequire } from 'node:module'
import { setTimeout as sleep } from 'node:timers/promises'
import { MeterProvider, MetricReader } from '@opentelemetry/sdk-metrics'
import type { PoolSetup } from './open-pool.ts'

export interface GaugeSetup extends PoolSetup {
  /** The `package.json` that lists the instrumentation. */
  readonly manifest: string
}

/** All timers that this process has set earlier, for a shorter time, fire before this one. */
const REST_MS = 500

class Reader extends MetricReader {
  protected async onShutdown(): Promise<void> {}
  protected async onForceFlush(): Promise<void> {}
}

const setup: GaugeSetup = JSON.parse(process.argv[2]!)
const reader = new Reader()
const { PgInstrumentation } = createRequire(setup.manifest)('@opentelemetry/instrumentation-pg')
new PgInstrumentation().setMeterProvider(new MeterProvider({ readers: [reader] }))

// The instrumentation patches the driver when `require` loads it.
createRequire(import.meta.url)('pg')
const { openPool } = await import('./open-pool.ts')

const pool = await openPool(setup)
const held = await Promise.all(Array.from({ length: setup.limits.max! }, () => pool.hold()))
for (const free of held) await free()
await sleep(REST_MS)

const { scopeMetrics } = (await reader.collect()).resourceMetrics
const metrics = scopeMetrics.flatMap(scope => scope.metrics)
const gauge: Record<string, number> = {}
for (const { attributes, value } of metrics.find(each => each.descriptor.name === 'db.client.connection.count')!.dataPoints) {
  const state = String(attributes['db.client.connection.state'])
  gauge[state] = (gauge[state] ?? 0) + Number(value)
}

console.log(JSON.stringify(gauge))
await pool.close()
