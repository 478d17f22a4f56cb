/** ARCHITECTURE.md names many source files. This finds those that were renamed or removed. No server is needed. */
import { readdirSync, readFileSync } from 'node:fs'
import { join, sep } from 'node:path'
import { expect, test } from 'vitest'
import { PROJECT } from './compiled-blocks.ts'

const files = ['src', 'proof', 'test', 'scripts'].flatMap(filesIn)

function filesIn(folder: string): string[] {
  const names = readdirSync(join(PROJECT, folder), { recursive: true, encoding: 'utf8' })
  return names.map(name => `/${folder}/${name.replaceAll(sep, '/')}`)
}

test('the files that ARCHITECTURE.md names exist', () => {
  const text = readFileSync(join(PROJECT, 'ARCHITECTURE.md'), 'utf8')
  const names = [...text.matchAll(/`([\w./-]+\.(?:ts|mjs))`/g)].map(([, name]) => name!)
  expect(names.length).toBeGreaterThan(50)
  expect(names.filter(name => !files.some(file => file.endsWith(`/${name}`)))).toEqual([])
})
