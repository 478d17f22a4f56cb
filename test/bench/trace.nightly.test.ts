/** `npm run trace`, on a real cluster. */
import { execFile } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'

const CALL = /^ *(?:\w+\.)?(\S+) +(src\/\S+\.ts):(\d+)$/gm

test.each([
  ['read', ['engines/sql', 'core/latest', 'postgres/send', 'postgres/driver', 'core/read']],
  ['read --knex', ['orm/knex', 'core/latest', 'postgres/driver']],
  ['write', ['engines/sql', 'core/write', 'postgres/send', 'postgres/driver']],
  ['write --sessions', ['engines/sql', 'core/write', 'postgres/driver', 'modes/sessions']],
  ['transaction', ['postgres/pool', 'core/transaction', 'postgres/driver', 'core/transaction']],
])('the trace of "%s" shows its steps in order, with their source lines', async (args, folders) => {
  const { stdout } = await promisify(execFile)(process.execPath, ['bench/trace.mjs', ...args.split(' ')])
  expect(stdout).toMatch(/^In all: \d{2,} calls in \d+ files, which have \d+ lines$/m)
  const calls = [...stdout.matchAll(CALL)].map(([, name = '', file = '', line]) => ({ name, file, line: Number(line) }))

  let previous = -1
  for (const folder of folders) {
    previous = calls.findIndex(({ file }, index) => index > previous && file.includes(`/${folder}/`))
    expect(previous, `the next step is in ${folder}`).not.toBe(-1)
  }

  for (const { name, file, line } of calls) {
    const lines = readFileSync(file, 'utf8').split('\n')
    expect(lines[line - 1], `${file}:${line}`).toContain(name)
  }
})
