/** `npm run bench -- counts`, on a real cluster. */
import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import type { Row } from '../../bench/counts/tables.ts'

const run = promisify(execFile)

test('polls count only in their own row, and each function has its source file', async () => {
  const options = ['--only', 'read', '--only', 'poll', '--functions', '--json']
  const { stdout } = await run(process.execPath, ['bench/main.mjs', 'counts', ...options])
  const rows: Required<Row>[] = JSON.parse(stdout).rows

  const polls = rows.map(({ name, byFunction }) => [name, byFunction.some(each => each.name === 'probe')])
  expect(Object.fromEntries(polls)).toEqual({ read: false, poll: true })

  for (const { byFunction, addedBytes } of rows) {
    expect(byFunction.filter(({ file }) => !existsSync(file))).toEqual([])
    expect(addedBytes).toBeGreaterThan(0)
  }
})
