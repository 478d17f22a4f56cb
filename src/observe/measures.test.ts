import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { ADDED_LATENCY, MEASURES } from './measures.ts'
import { prometheusName } from './prometheus.ts'

const ALL = [...MEASURES, { ...ADDED_LATENCY, kind: 'histogram' as const }]

/** The name in Prometheus of a metric that came through OpenTelemetry, by "Prometheus and OpenMetrics Compatibility". */
function translated({ name, unit, kind }: (typeof ALL)[number]): string {
  const words: Record<string, string> = { s: 'seconds', By: 'bytes', '1': kind === 'gauge' ? 'ratio' : '' }
  const suffix = words[unit] ?? unit.replace(/\{.*\}/, '')
  return [name.replaceAll('.', '_'), suffix, kind === 'counter' ? 'total' : ''].filter(Boolean).join('_')
}

test('a metric has the same name in Prometheus, whether it came directly or through OpenTelemetry', () => {
  expect(ALL.map(translated)).toEqual(ALL.map(({ name, unit, kind }) => prometheusName(name, unit, kind)))
})

const FILES = ['prometheus/tidemark.rules.yml', 'grafana/tidemark.json']
const read = (file: string) => readFileSync(new URL(`../../monitoring/${file}`, import.meta.url), 'utf8')

test.each(FILES)("monitoring/%s needs no unit in a name, because the SDK's Prometheus exporter adds none", file => {
  const queries = read(file).replaceAll(/^\s*#.*$/gm, '')
  expect(queries.match(/\btidemark_(?!proxy_)\w+_(seconds|bytes)/g)).toBeNull()
})

test.each(FILES)('monitoring/%s uses only these names', file => {
  const text = read(file).replaceAll(/\((_seconds|_bytes)\)\?/g, '$1')
  // The proxy's own metrics never go through OpenTelemetry.
  const used = text.match(/\btidemark_(?!proxy_)\w+/g)!.map(name => name.replace(/_(bucket|count|sum)$/, ''))
  expect(used).toContain('tidemark_node_usable')
  expect(used.filter(name => !ALL.map(translated).includes(name))).toEqual([])
})
