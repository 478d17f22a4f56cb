/** The shipped alert rules must fire through OpenTelemetry's SDK exactly as they do through prom-client. */
import { execFile } from 'node:child_process'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { DataPointType, MeterProvider, MetricReader } from '@opentelemetry/sdk-metrics'
import { Registry } from 'prom-client'
import { describe, expect, onTestFinished, test } from 'vitest'
import { StatsCollector } from '../../src/core/events/stats.ts'
import type { Observed, ObservedNode } from '../../src/database/observed.ts'
import { openTelemetry, prometheus } from '../../src/observe/index.ts'
import { prometheusName } from '../../src/observe/prometheus.ts'
import { startCluster } from '../../src/testing/index.ts'
import { openDatabase, until } from '../support/database.ts'
import { promtoolMissing } from '../support/promtool.ts'

const RULES = join(import.meta.dirname, '../../monitoring/prometheus/tidemark.rules.yml')

type Scrape = readonly (readonly [series: string, value: number])[]

/** Cumulative, like the SDK's exporters for Prometheus and OTLP. */
class Reader extends MetricReader {
  protected override async onForceFlush() {}
  protected override async onShutdown() {}
}

/** Exports `db` in both ways. Each call of `scrape` collects the gauges, under the names that each route gives them. */
async function exportBothWays(db: Observed) {
  const [reader, register] = [new Reader(), new Registry()]
  const provider = new MeterProvider({ readers: [reader] })
  const exporters = [await openTelemetry(db, { meter: provider.getMeter('test') }), await prometheus(db, { register })]
  onTestFinished(async () => {
    for (const exporter of exporters) exporter.close()
    await provider.shutdown()
  })

  async function scrape(): Promise<Record<string, Scrape>> {
    const { resourceMetrics, errors } = await reader.collect()
    expect(errors).toEqual([])
    const gauges = resourceMetrics.scopeMetrics[0]!.metrics.filter(each => each.dataPointType === DataPointType.GAUGE)
    const named = (hasUnit: boolean): Scrape =>
      gauges.flatMap(({ descriptor: { name, unit }, dataPoints }) =>
        dataPoints.map(({ attributes, value }) => {
          const labels = Object.entries(attributes).map(([label, text]) => `${label.replaceAll('.', '_')}="${text}"`)
          return [`${prometheusName(name, hasUnit ? unit : '', 'gauge')}{${labels}}`, value] as const
        }),
      )
    const lines = (await register.metrics()).matchAll(/^(tidemark_(?:node|region)_\w+\{.*\}) (\S+)/gm)
    return {
      'prom-client': [...lines].map(([, series, value]) => [series!, Number(value)]),
      'a collector': named(true),
      "the SDK's Prometheus exporter": named(false),
    }
  }
  return { scrape, exporters }
}

/** Rejects with promtool's report unless exactly these alerts fire after half an hour of each scrape. */
async function expectAlerts(scrapes: Record<string, Scrape>, alerts: readonly string[]): Promise<void> {
  const exp_samples = alerts.map(name => ({ labels: `{alertname="${name}"}`, value: 1 }))
  const tests = Object.entries(scrapes).map(([name, scrape]) => ({
    name,
    interval: '1m',
    input_series: scrape.map(([series, value]) => ({ series, values: `${value.toFixed(4)}+0x30` })),
    promql_expr_test: [{ expr: 'group by (alertname) (ALERTS{alertstate="firing"})', eval_time: '30m', exp_samples }],
  }))
  const folder = await mkdtemp(join(tmpdir(), 'tidemark-rules-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  await writeFile(join(folder, 'test.yml'), JSON.stringify({ rule_files: [RULES], tests }))

  const { stdout } = await promisify(execFile)('promtool', ['test', 'rules', join(folder, 'test.yml')])
  expect(stdout).toContain('SUCCESS')
}

function node(name: string, role: 'primary' | 'replica', changes: Partial<ObservedNode> = {}): ObservedNode {
  const health = { usable: true, problem: undefined, stalenessMs: 0, latencyMs: 1, inFlight: 0, ageMs: 0 }
  return { node: name, role, region: undefined, balanced: false, applied: '0/1', outOfSync: undefined, ...health, ...changes }
}

const A = node('a', 'primary')
const B = node('b', 'replica')
const DEAD = { usable: false, stalenessMs: undefined }
const LAGGING = node('b', 'replica', { stalenessMs: 5_000, outOfSync: { reason: 'lagging', because: 'it lags' } })
const idle = (...nodes: ObservedNode[]) => nodes.map(each => ({ ...each, ageMs: 60_000 }))

/** A database whose status the test sets, for states that take real servers minutes to reach. */
async function scripted() {
  let nodes: readonly ObservedNode[] = []
  const stats = new StatsCollector('shop').snapshot()
  const db = { name: 'shop', system: 'postgresql', waiting: 0, stats: () => stats, status: () => nodes }
  const { scrape, exporters } = await exportBothWays(db)

  async function passThrough(...states: readonly (readonly ObservedNode[])[]) {
    let scrapes: Record<string, Scrape> = {}
    for (nodes of states) scrapes = await scrape()
    return scrapes
  }
  return { passThrough, exporters }
}

/** Both processes' series, as Prometheus holds them. */
function together(one: Record<string, Scrape>, other: Record<string, Scrape>): Record<string, Scrape> {
  const on = (instance: string, scrape: Scrape): Scrape =>
    scrape.map(([series, value]) => [series.replace('{', `{instance="${instance}",`), value])
  return Object.fromEntries(Object.keys(one).map(way => [way, [...on('1', one[way]!), ...on('2', other[way]!)]]))
}

describe.skipIf(promtoolMissing)('through OpenTelemetry and through prom-client', () => {
  test('a healthy cluster fires nothing, and a primary that dies after a switchover pages', async () => {
    await using cluster = await startCluster({ replicas: 1 })
    await using db = await openDatabase(cluster, { idleAfterMs: 3_600_000, pollIntervalMs: 100, logger: { warn() {} } })
    const { scrape } = await exportBothWays(db)
    const isUsable = (name: string, role: string) =>
      db.status().some(each => each.node === name && each.role === role && each.usable)

    // On a busy machine, the bound of a healthy replica's lag can exceed the alert's limit for a moment.
    let healthy: Record<string, Scrape> = {}
    await until(async () => {
      healthy = await scrape()
      const lags = Object.values(healthy).flatMap(all => all.filter(([series]) => /staleness.*role="replica"/.test(series)))
      return lags.length === 3 && lags.every(([, seconds]) => seconds < 1)
    }, 'the replica is fresh')
    await expectAlerts(healthy, [])

    await cluster.stop('primary')
    await cluster.promote('replica-1')
    await cluster.rejoin('primary')
    await until(() => isUsable('replica-1', 'primary') && isUsable('primary', 'replica'), 'the roles are swapped')
    await scrape()
    await Promise.all(cluster.nodes.map(name => cluster.kill(name)))
    await until(() => db.status().every(({ usable }) => !usable), 'both servers are missed')
    await expectAlerts(await scrape(), ['TidemarkNoPrimary', 'TidemarkNodeUnusable'])
  })

  test.for<[string, ObservedNode[][], string[]]>([
    ['a lagging replica', [[A, LAGGING]], ['TidemarkRegionLag', 'TidemarkReplicaOutOfSync']],
    [
      'a lagging replica that was promoted',
      [
        [A, LAGGING],
        [node('a', 'replica'), node('b', 'primary')],
      ],
      [],
    ],
    ['a lagging replica that was removed', [[A, LAGGING], [A]], []],
    ['a dead replica that was removed', [[A, node('b', 'replica', DEAD)], [A]], []],
    [
      'a lag that becomes unknown',
      [[A, { ...B, stalenessMs: 1_000 }], idle(A, B), [A, { ...B, stalenessMs: undefined }]],
      ['TidemarkRegionLag'],
    ],
    ['a lag between regions', [[{ ...A, regionLag: [{ from: 'us', lagMs: 5_000, reachable: true }] }]], ['TidemarkRegionLag']],
    ['a lag that no canary measures any more', [[{ ...A, regionLag: [{ from: 'us', lagMs: 5_000, reachable: true }] }], [A]], []],
    ['a process that became idle during an outage', [[{ ...A, ...DEAD }, LAGGING], idle(A, B)], ['TidemarkNobodyWatches']],
    ['a process that is no longer idle', [[A, B], idle(A, B), [A, B]], []],
  ])('%s', async ([, states, alerts]) => {
    const { passThrough } = await scripted()
    await expectAlerts(await passThrough(...states), alerts)
  })

  test.for(['is idle', 'has closed its exporter'])('a dead primary pages although another process %s', async state => {
    const [other, watching] = [await scripted(), await scripted()]
    await other.passThrough([A, LAGGING])
    if (state !== 'is idle') for (const exporter of other.exporters) exporter.close()

    const scrapes = together(await other.passThrough(idle(A, B), idle(A, B)), await watching.passThrough([{ ...A, ...DEAD }, B]))
    await expectAlerts(scrapes, ['TidemarkNoPrimary', 'TidemarkNodeUnusable'])
  })
})
