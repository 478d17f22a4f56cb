/** `check.mjs` follows the Dockerfile with a real tarball. This is the case in which the build must stop. */
import { spawnSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'

const DOCKERFILE = readFileSync(new URL('../../deploy/Dockerfile', import.meta.url), 'utf8')

test('the image is not built while an older tarball is in the folder', () => {
  const folder = mkdtempSync(join(tmpdir(), 'tidemark-image-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  for (const version of ['0.10.0', '0.10.1']) writeFileSync(join(folder, `tidemark-${version}.tgz`), '')

  const [, firstCommand] = /^RUN (.*)$/m.exec(DOCKERFILE)!
  const { status, stderr } = spawnSync('sh', ['-c', firstCommand!], { cwd: folder, encoding: 'utf8' })
  expect(stderr).toContain('found: tidemark-0.10.0.tgz tidemark-0.10.1.tgz. Delete the older ones')
  expect(status).toBe(1)
})
