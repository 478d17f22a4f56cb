/** The shipped source files, and the examples in their comments. */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type PlacedBlock, PROJECT } from './compiled-blocks.ts'

export interface Source {
  readonly path: string
  readonly text: string
}

export function sourcesIn(folder: string): Source[] {
  return readdirSync(join(PROJECT, folder), { recursive: true, encoding: 'utf8' })
    .filter(name => name.endsWith('.ts') && !name.endsWith('.test.ts'))
    .map(name => ({ path: join(folder, name), text: readFileSync(join(PROJECT, folder, name), 'utf8') }))
}

/** Each example is a fragment: it imports what it calls, and may use the names of `prelude.ts`. */
export function examplesOf({ path, text }: Source): PlacedBlock[] {
  return [...text.matchAll(/^ *\* ```ts\n(.*?)\n *\* ```$/gms)].map(({ 1: lines, index }) => ({
    document: path,
    kind: 'fragment',
    line: text.slice(0, index).split('\n').length + 1,
    code: lines!.replaceAll(/^ *\* ?/gm, ''),
  }))
}
