/** docs/reference is made from the types. No server is needed. */
import { execFile } from 'node:child_process'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { BEYOND_PATIENCE_MS } from '../support/patience.ts'
import { PROJECT } from './compiled-blocks.ts'
import { readDocument } from './document.ts'

const FOLDER = join(PROJECT, 'docs', 'reference')

test(
  'the reference is up to date, and every option has a description and a default',
  async () => {
    // Rejects unless the script ends with code 0; the error has what is missing.
    await promisify(execFile)(process.execPath, [join(PROJECT, 'scripts', 'reference.mjs'), '--check'])
  },
  BEYOND_PATIENCE_MS,
)

test.each([
  ['a default that begins on a new line', 'http.md', '| `name` | `tidemark` |'],
  ['a default that another sentence follows', 'http.md', '| `sameSite` | `lax` |'],
  ['a method that is named by a symbol', 'proxy.md', '\n- `[Symbol.asyncDispose]()'],
  ['an inherited method', 'postgres.md', '- <code>setGuarantee(guarantee: [Guarantee]('],
  ['an example that no guide has', 'http.md', "\n```ts\nimport { tokenExchange } from 'tidemark/http'\n"],
  ['a link to a shared member', 'mysql.md', 'As in [`PostgresSession`](postgres.md#postgressession): '],
  ['a getter whose setter is internal', 'postgres.md', '- <code>lastOutcome: [Outcome](strategies.md#outcome)'],
  ['a long default', 'observe.md', "| prom-client's global registry |"],
  ['a class that is named like a function', 'README.md', '[`Tidemark`](postgres.md#tidemark-1)'],
  ['a property within a property', 'strategies.md', '- <code>reads.onPrimary: [Counts](#counts)</code>: '],
  [
    'the values of a named union',
    'postgres.md',
    "[Guarantee](strategies.md#guarantee) = 'read-your-writes' \\| 'monotonic-reads'",
  ],
  ['the meaning of each value', 'strategies.md', "- `'latest'`: A read sees every commit"],
  ['a link to a shared option', 'mysql.md', '[`secret`](postgres.md#essential-options)'],
  ['a metric', 'metrics.md', '| `tidemark_failover_waited_seconds_total` | Counter.'],
  ['an event', 'strategies.md', "'tidemark:failover-wait'"],
])('the reference shows %s', (_, page, text) => {
  expect(readFileSync(join(FOLDER, page), 'utf8')).toContain(text)
})

test("of the core's classes, only the members for engines are shown", () => {
  const page = readFileSync(join(FOLDER, 'engine.md'), 'utf8')
  const [members] = /(?<=^### Cluster\n.*?Members: )[^.]+/ms.exec(page)!
  expect(members.split(', ').sort()).toEqual(['`node()`', '`observe()`'])
})

test('no row states its default twice, and a shared option is described once', () => {
  const lines = readdirSync(FOLDER).flatMap(page => readFileSync(join(FOLDER, page), 'utf8').split('\n'))
  const rows = lines.filter(line => line.startsWith('| `'))
  expect(rows.filter(row => /\. Default[: ]|, default \d/.test(row))).toEqual([])
  expect(rows.filter(row => row.startsWith('| `pollIntervalMs` |'))).toHaveLength(1)
})

test.each(readdirSync(FOLDER))('links of %s lead somewhere', page => {
  const { links } = readDocument(join(FOLDER, page))
  const local = links.filter(({ target }) => !target.startsWith('https:'))
  const broken = local.filter(({ target }) => {
    const [file, anchor] = target.split('#') as [string, string?]
    const path = join(FOLDER, file === '' ? page : file)
    return !existsSync(path) || (anchor !== undefined && !readDocument(path).anchors.has(anchor))
  })
  expect(broken).toEqual([])
})
