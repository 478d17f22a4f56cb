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
