/** The pages that a new user reads first. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { PROJECT } from './compiled-blocks.ts'

const read = (path: string) => readFileSync(join(PROJECT, path), 'utf8')

test.each(['README.md', 'docs/start.md', 'docs/proxy.md'])('%s installs the tarball of this version', page => {
  expect(read(page)).toContain(`tidemark-${JSON.parse(read('package.json')).version}.tgz`)
})
