/** Log lines, errors and alerts name pages of the manual. Each release ships the manual that its messages name. */
import { readdirSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { expect, test } from 'vitest'
import { PROJECT } from './compiled-blocks.js'
import { leadsSomewhere, textAt } from './links.js'

const isBroken = (address: string) => !leadsSomewhere('README.md', address)

test.each(['src', 'monitoring'])('the pages and headings that %s names exist', folder => {
  const addresses = readdirSync(join(PROJECT, folder), { recursive: true, encoding: 'utf8' })
    .filter(name => /\.(ts|yml|json)$/.test(name))
    .flatMap(name => readFileSync(join(PROJECT, folder, name), 'utf8').match(/docs\/[\w/-]+\.md(#[\w-]+)?/g) ?? [])
  expect(addresses).not.toEqual([])
  expect(addresses.filter(isBroken)).toEqual([])
})

/** Each address that a release has named, with words from the text that its reader needs. Never remove one. */
const RELEASED = {
  'advanced/regions.md': 'CREATE SUBSCRIPTION',
  'advanced/strategies.md#shared-cache': 'fencedCache(',
  'checker.md': '# Histories',
  'guarantees.md#choose-a-guarantee': 'monotonic-reads',
  'mysql.md': 'Run migrations on a single connection',
  'observability.md': 'Why reads run on the primary',
  'operation/connections.md#pool-sizes': 'for every ten writes per second',
  'operation/deployments.md#add-a-token-store': 'pg_last_wal_replay_lsn()',
  'operation/objects.md': 'tablesFilter',
  'operation/objects.md#publications': 'FOR ALL TABLES',
  'operation/observability.md': 'Why reads run on the primary',
  'operation/observability.md#why-reads-run-on-the-primary': '`no-session`',
  'operation/runbook.md': '`57P01`',
  'production.md#are-logins-or-permissions-in-the-database': 'db.background.run',
  'production.md#do-you-use-graphql-or-read-by-post': 'queriesOnReplicas',
  'production.md#pool-sizes': 'for every ten writes per second',
  'proxy.md#choose-for-one-route': 'read_latest(False)',
  'recipes/http.md': 'readYourWrites(db)',
  'recipes/mysql.md': 'Run migrations on a single connection',
  'recipes/orms.md#bluebird': 'asyncHooks',
  'recipes/pool.md#differences-from-a-plain-pool': 'resets the connection',
  'recipes/testing.md#tests-that-roll-back': 'ROLLBACK',
  'reference/histories.md': '# Histories',
  'regions-operations.md': 'CREATE SUBSCRIPTION',
  'regions.md': 'converge.sql',
  'start.md#if-you-already-read-from-replicas': 'keepRouting',
  'testing.md': '# Histories',
  'two-pools.md': 'keepRouting',
}

/** Before 0.4.0, these alerts named docs/runbook.md. */
const EARLY_ALERTS = [
  'AddedLatencyBudgetBurn',
  'CanaryFailing',
  'FallbackBudgetBurn',
  'NobodyWatches',
  'NodeUnusable',
  'NoPrimary',
  'ReadsRefused',
  'RegionLag',
  'ReplicaOutOfSync',
  'TokensRejected',
  'Violation',
  'WritesPossiblyLost',
]
const LATER_ALERTS = [
  'ProxyDown',
  'ProxyErrors',
  'ProxyFailing',
  'ProxyRestarted',
  'ReplicaOverloaded',
  'ReplicaPromoted',
  'ReplicasStuck',
  'RequestProblems',
]

/** The text at an address, followed by the text at its first link, in case the topic has moved. */
function textReachedFrom(address: string): string {
  const text = textAt(join('docs', address))
  const firstLink = /\]\(([\w./-]+\.md[#\w-]*)\)/.exec(text)?.[1]
  return firstLink === undefined ? text : text + textAt(join('docs', dirname(address), firstLink))
}

test.each(Object.entries(RELEASED))('the released address %s leads to its text', (address, words) => {
  expect(textReachedFrom(address)).toContain(words)
})

test.each([...EARLY_ALERTS, ...LATER_ALERTS])('the released alert Tidemark%s leads to its section of the runbook', alert => {
  const address = `runbook.md#tidemark${alert.toLowerCase()}`
  const section = textAt(`docs/operation/${address}`)

  expect(section).toMatch(new RegExp(`^## Tidemark${alert}\\n\\n\\S`))
  if (EARLY_ALERTS.includes(alert)) expect(textReachedFrom(address)).toContain(section)
})
