/** Log lines, errors and alerts name pages of the manual. Each release ships the manual that its messages name. */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { PROJECT } from './compiled-blocks.ts'
import { leadsSomewhere } from './links.ts'

const isBroken = (address: string) => !leadsSomewhere('README.md', address)

test.each(['src', 'monitoring'])('the pages and headings that %s names exist', folder => {
  const addresses = readdirSync(join(PROJECT, folder), { recursive: true, encoding: 'utf8' })
    .filter(name => /\.(ts|yml|json)$/.test(name))
    .flatMap(name => readFileSync(join(PROJECT, folder, name), 'utf8').match(/docs\/[\w/-]+\.md(#[\w-]+)?/g) ?? [])
  expect(addresses).not.toEqual([])
  expect(addresses.filter(isBroken)).toEqual([])
})

/** An operator may follow the message of a process that still runs an earlier release. The runbook has a test of its own. */
const RELEASED = [
  'README.md#choose-a-mode',
  'docs/advanced/regions.md',
  'docs/guarantees.md#choose-a-guarantee',
  'docs/operation/connections.md#pool-sizes',
  'docs/operation/objects.md#publications',
  'docs/operation/observability.md#why-reads-run-on-the-primary',
  'docs/production.md#do-you-use-graphql-or-read-by-post',
  'docs/proxy.md#choose-for-one-route',
  'docs/recipes/orms.md#bluebird',
  'docs/recipes/testing.md#tests-that-roll-back',
  'docs/reference/histories.md',
  'docs/start.md',
  'docs/two-pools.md',
]

test('the pages and headings that released messages name still exist', () => {
  expect(RELEASED.filter(isBroken)).toEqual([])
})
