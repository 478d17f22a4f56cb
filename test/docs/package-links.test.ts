/** A reader of the installed package has only its files. Links of its documents must not lead out of it. */
import { readdirSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { expect, test } from 'vitest'
import { PROJECT } from './compiled-blocks.ts'
import { readDocument } from './document.ts'
import { leadsSomewhere } from './links.ts'

const { files } = JSON.parse(readFileSync(join(PROJECT, 'package.json'), 'utf8')) as { readonly files: readonly string[] }

function isPacked(path: string): boolean {
  return files.some(entry => path === entry || path.startsWith(`${entry}/`))
}

function documentsIn(folder: string): string[] {
  return readdirSync(join(PROJECT, folder), { withFileTypes: true })
    .filter(({ name }) => name !== 'node_modules')
    .flatMap(entry => (entry.isDirectory() ? documentsIn(join(folder, entry.name)) : join(folder, entry.name)))
}

const folders = files.filter(entry => !entry.includes('.') && entry !== 'dist/bundle' && entry !== 'LICENSE')
const documents = [...files, ...folders.flatMap(documentsIn)].filter(path => path.endsWith('.md'))

test('there are documents in the package', () => {
  expect(documents).toContain(join('docs', 'advanced', 'regions.md'))
  expect(documents).toContain('README.md')
})

test.each(documents)('links of %s stay in the package', document => {
  const { links } = readDocument(join(PROJECT, document))
  const paths = links.filter(({ target }) => !/^(https?:|mailto:|#)/.test(target)).map(({ target }) => target.split('#')[0]!)
  expect(paths.filter(path => !isPacked(join(dirname(document), path)))).toEqual([])
})

test.each(documents)('links of %s lead somewhere', document => {
  const { links } = readDocument(join(PROJECT, document))
  expect(links.filter(({ target }) => !/^(https?:|mailto:)/.test(target) && !leadsSomewhere(document, target))).toEqual([])
})
