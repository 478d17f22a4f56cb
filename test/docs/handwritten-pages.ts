import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { PROJECT } from './compiled-blocks.ts'

const MANUAL = ['docs', 'docs/recipes', 'docs/operation', 'docs/advanced', 'docs/reference']
const OTHER_FOLDERS = ['', 'bench', 'proof', 'examples', 'examples/regions', 'examples/memory-engine']

const isGenerated = (path: string) => readFileSync(join(PROJECT, path), 'utf8').includes('Generated from the source by')

/** The Markdown files whose code and commands the tests check, relative to the project. */
export const HANDWRITTEN_PAGES = [...MANUAL, ...OTHER_FOLDERS]
  .flatMap(folder => readdirSync(join(PROJECT, folder)).map(name => join(folder, name)))
  .filter(path => path.endsWith('.md') && !isGenerated(path))
