/** Files of earlier releases. The proxy's files are written by people, so each expected result is that of the commit's parser. */
import { Readable } from 'node:stream'
import { expect, test } from 'vitest'
import { parseServersFile } from '../../src/cli/proxy/servers-file.ts'
import { parseUsersFile } from '../../src/proxy/frontend/users-file.ts'
import { checkHistory } from '../../src/testing/history/check-history.ts'
import { readHistory } from '../../src/testing/history/read-history.ts'
import { stored } from './stored.ts'

test('1137b43: a history has the same counts and the same violation', async () => {
  const report = await checkHistory(readHistory(Readable.from([stored('history-1137b43.jsonl')])))

  expect(report.counts).toMatchObject({ operations: 6, ok: 4, failed: 1, unknown: 1, reads: 2, writes: 3, sessions: 3, keys: 3 })
  expect(report.violations).toMatchObject([{ rule: 'read-your-writes', session: 'bob' }])
})

test("2bd69e7: the proxy's users file", () => {
  const text = `; a password, or rolpassword from pg_authid
"reports" "a ""quoted"" password"
"billing" "SCRAM-SHA-256$4096:c2FsdA==$a2V5:a2V5" ignored
`

  expect([...parseUsersFile(Buffer.from(text), 'users')]).toEqual([
    ['reports', 'a "quoted" password'],
    ['billing', 'SCRAM-SHA-256$4096:c2FsdA==$a2V5:a2V5'],
  ])
})

test("ea84315: the proxy's servers file", () => {
  const text = `# One URL on each line, in any order
postgres://app:pw@db-1/app
postgres://app:pw@db-2/app
balanced postgres://app:pw@readers/app
`

  expect(parseServersFile(Buffer.from(text), 'servers')).toEqual({
    nodes: ['postgres://app:pw@db-1/app', 'postgres://app:pw@db-2/app'],
    balanced: ['postgres://app:pw@readers/app'],
  })
})
