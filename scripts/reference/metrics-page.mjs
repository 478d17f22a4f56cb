// docs/reference/metrics.md, from the list that the exporters use and from the type `Events`.
import { build } from 'rolldown'
import { linkTo } from './links.mjs'
import { inline, page, table } from './markdown.mjs'
import { exportsOf, ROOT } from './program.mjs'

/** Where the manual explains the values of a metric's label. */
const LABEL_LINKS = {
  'tidemark.node.out_of_sync reason': 'runbook.md#tidemarkreplicaoutofsync',
  'tidemark.read.fallbacks reason': 'runbook.md#tidemarkfallbackbudgetburn',
  'tidemark.primary_reads reason': 'observability.md#why-reads-run-on-the-primary',
  'tidemark.primary_read.time reason': 'observability.md#why-reads-run-on-the-primary',
  'tidemark.reads.refused code': 'runbook.md#tidemarkreadsrefused',
}

export async function metricsPage() {
  const { MEASURES, ADDED_LATENCY, prometheusName } = await importMeasures()
  const measures = [...MEASURES, { ...ADDED_LATENCY, kind: 'histogram', labels: [] }]
  const metrics = measures.map(({ name, unit, kind, labels, help }) => [
    `\`${prometheusName(name, unit, kind)}\``,
    `${kind[0].toUpperCase()}${kind.slice(1)}. ${inline(help)}`,
    labels.map(label => labelCell(name, label)).join(', '),
  ])

  const events = exportsOf('.').find(({ name }) => name === 'Events').symbol

  return page([
    '# Metrics and events',
    '[Observability](../operation/observability.md) shows how to collect them. Generated from the source by `npm run docs:reference`.',
    '## Metrics',
    'These are the Prometheus names. Every metric also has the label `db`.',
    table(['metric', 'meaning', 'labels'], metrics),
    'Beyond the first fifty, names of rungs and policies are counted as `other`. The proxy adds [metrics of its own](running-the-proxy.md#monitoring).',
    '## Events',
    `Events are published on \`node:diagnostics_channel\`, where a subscriber's exception counts as uncaught. ${linkTo(events, 'Events')} lists each channel and its fields.`,
  ])
}

function labelCell(metric, label) {
  const target = LABEL_LINKS[`${metric} ${label}`]
  return target === undefined ? `\`${label}\`` : `[\`${label}\`](../operation/${target})`
}

/** Node cannot import TypeScript, and `dist` may be missing or out of date, so this bundles the source in memory. */
async function importMeasures() {
  const entry = `
    export { ADDED_LATENCY, MEASURES } from ${JSON.stringify(`${ROOT}src/observe/measures.ts`)}
    export { prometheusName } from ${JSON.stringify(`${ROOT}src/observe/prometheus.ts`)}`
  const { output } = await build({
    input: 'entry',
    plugins: [{ name: 'entry', resolveId: id => (id === 'entry' ? id : null), load: id => (id === 'entry' ? entry : null) }],
    external: ['prom-client'],
    platform: 'node',
    treeshake: { moduleSideEffects: false },
    write: false,
  })
  return import(`data:text/javascript,${encodeURIComponent(output[0].code)}`)
}
