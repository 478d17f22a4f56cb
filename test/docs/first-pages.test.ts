/** Three pages lead to production, and they stay short. To make room, move a topic to a page that is looked up. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { PROJECT } from './compiled-blocks.js'

const MAX_WORDS = 3_800

const read = (path: string) => readFileSync(join(PROJECT, path), 'utf8')

/** Code and numbers count. Bare punctuation, such as a table's bars, does not. */
const countWords = (text: string) => text.split(/\s+/).filter(word => /\w/.test(word)).length

test.each(['docs/start.md', 'docs/proxy.md'])('the way to production through %s is short', page => {
  const text = ['README.md', page, 'docs/production.md'].map(read).join('\n')
  expect(countWords(text)).toBeLessThanOrEqual(MAX_WORDS)
})

test.each(['README.md', 'docs/start.md', 'docs/proxy.md'])('%s installs the tarball of this version', page => {
  expect(read(page)).toContain(`tidemark-${JSON.parse(read('package.json')).version}.tgz`)
})
