/** docs/reference/errors.md has a row for each code that the source can raise, and for no other. No server is needed. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { PROJECT } from './compiled-blocks.ts'
import { sourcesIn } from './sources.ts'

const textOf = (folder: string) =>
  sourcesIn(folder)
    .map(({ text }) => text)
    .join('\n')
const found = (text: string, pattern: RegExp) => [...new Set([...text.matchAll(pattern)].map(([, part]) => part!))].sort()

const source = textOf('src')
const firstCells = found(readFileSync(join(PROJECT, 'docs/reference/errors.md'), 'utf8'), /^\| (`[^|]+)\|/gm).join('\n')

test("the page has the codes of the library's errors", () => {
  const raised = found(source, /(?:super\(|Error\(|code:|code =)\s*'(TIDEMARK_\w+)'/g)
  expect(raised).toContain('TIDEMARK_NO_PRIMARY')
  expect(found(firstCells, /`(TIDEMARK_\w+)`/g)).toEqual(raised)
})

test("the page has the codes of the proxy's own errors", () => {
  const raised = found(textOf(join('src', 'proxy')), /(?:code:|failure\()\s*'([\dA-Z]{5})'/g)
  expect(raised).toContain('57P03')
  expect(found(firstCells, /`([\dA-Z]{5})`/g)).toEqual(raised)
})

test('the messages that the page quotes are in the source', () => {
  const quoted = found(firstCells, /"([^"]+)"/g)
  expect(quoted).not.toEqual([])
  expect(quoted.filter(message => !source.includes(message))).toEqual([])
})
