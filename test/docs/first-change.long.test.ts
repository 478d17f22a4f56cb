/** The first change that CONTRIBUTING.md walks a newcomer through: its new files fit into the sources as they are today. */
import { execFile } from 'node:child_process'
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { PROJECT } from './compiled-blocks.ts'
import { readDocument } from './document.ts'

const VITEST = join(dirname(createRequire(import.meta.url).resolve('vitest/package.json')), 'vitest.mjs')
const COPIED = ['src', join('test', 'core'), join('test', 'support'), 'package.json', 'tsconfig.json', 'vitest.config.ts']

test('the new rung passes its test', async () => {
  const { newFiles } = readDocument(join(PROJECT, 'CONTRIBUTING.md'))
  const tests = newFiles.filter(({ file }) => file.endsWith('.test.ts')).map(({ file }) => file)
  expect(tests).toHaveLength(1)
  mkdirSync(join(PROJECT, '.tmp'), { recursive: true })
  const copy = mkdtempSync(join(PROJECT, '.tmp', 'first-change-'))
  try {
    for (const path of COPIED) cpSync(join(PROJECT, path), join(copy, path), { recursive: true })
    for (const { file, code } of newFiles) writeFileSync(join(copy, file), code)
    // Rejects unless the test passes; the error has what vitest printed.
    await promisify(execFile)(process.execPath, [VITEST, 'run', ...tests], { cwd: copy, env: { PATH: process.env.PATH } })
  } finally {
    rmSync(copy, { recursive: true })
  }
})
