/** docs/reference is made from the types. No server is needed. */
import { execFile } from 'node:child_process'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { PROJECT } from './compiled-blocks.js'
import { readDocument } from './document.js'

const FOLDER = join(PROJECT, 'docs', 'reference')

test('the reference is up to date, and every option has a description and a default', async () => {
  // Rejects unless the script ends with code 0; the error has what is missing.
  await promisify(execFile)(process.execPath, [join(PROJECT, 'scripts', 'reference.mjs'), '--check'])
}, 120_000)

test.each([
  ['a default that begins on a new line', 'http.md', '| `name` | `tidemark` |'],
  ['a default that another sentence follows', 'http.md', 'Default `lax`. `none` is for'],
  ['a method that is named by a symbol', 'proxy.md', '\n`[Symbol.asyncDispose]()'],
  ['an inherited method', 'postgres.md', '#### PostgresSession.setGuarantee()\n\n`setGuarantee(guarantee: Guarantee)'],
  ["a method's example", 'postgres.md', '\n```ts\nconsole.table(db.reasons())\n'],
  ['a getter whose setter is internal', 'strategies.md', '- `lastOutcome: Outcome | undefined`'],
  ['a long default', 'observe.md', "| prom-client's global registry |"],
  ['a class that is named like a function', 'README.md', '[`Tidemark`](postgres.md#tidemark-1)'],
  ['a property within a property', 'strategies.md', '- `reads.onPrimary: Counts`: '],
])('the reference shows %s', (_, page, text) => {
  expect(readFileSync(join(FOLDER, page), 'utf8')).toContain(text)
})

test.each(readdirSync(FOLDER))('links of %s lead somewhere', page => {
  const { links } = readDocument(join(FOLDER, page))
  const broken = links.filter(({ target }) => {
    const [file, anchor] = target.split('#') as [string, string?]
    const path = join(FOLDER, file === '' ? page : file)
    return !existsSync(path) || (anchor !== undefined && !readDocument(path).anchors.has(anchor))
  })
  expect(broken).toEqual([])
})
