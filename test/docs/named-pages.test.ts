/** Log lines, errors and alerts name pages of the manual. Old releases keep running, so their addresses must stay. */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { PROJECT } from './compiled-blocks.js'
import { leadsSomewhere } from './links.js'

/** Before you move a page that a released message names, add its address here, and leave a page that points onward. */
const RELEASED = [
  'docs/checker.md',
  'docs/mysql.md',
  'docs/observability.md',
  'docs/production.md#pool-sizes',
  'docs/reference/histories.md',
  'docs/regions-operations.md',
  'docs/regions.md',
  'docs/testing.md',
  'docs/runbook.md#tidemarkviolation',
  'docs/runbook.md#tidemarkcanaryfailing',
  'docs/runbook.md#tidemarkwritespossiblylost',
  'docs/runbook.md#tidemarkreadsrefused',
  'docs/runbook.md#tidemarkfallbackbudgetburn',
  'docs/runbook.md#tidemarkaddedlatencybudgetburn',
  'docs/runbook.md#tidemarkregionlag',
  'docs/runbook.md#tidemarknodeunusable',
  'docs/runbook.md#tidemarkreplicaoutofsync',
  'docs/runbook.md#tidemarknoprimary',
  'docs/runbook.md#tidemarknobodywatches',
  'docs/runbook.md#tidemarktokensrejected',
  'docs/runbook.md#tidemarkrequestproblems',
]

const isBroken = (address: string) => !leadsSomewhere('README.md', address)

test('the pages and headings that released messages name exist', () => {
  expect(RELEASED.filter(isBroken)).toEqual([])
})

test.each(['src', 'monitoring'])('the pages and headings that %s names exist', folder => {
  const addresses = readdirSync(join(PROJECT, folder), { recursive: true, encoding: 'utf8' })
    .filter(name => /\.(ts|yml|json)$/.test(name))
    .flatMap(name => readFileSync(join(PROJECT, folder, name), 'utf8').match(/docs\/[\w/-]+\.md(#[\w-]+)?/g) ?? [])
  expect(addresses).not.toEqual([])
  expect(addresses.filter(isBroken)).toEqual([])
})
