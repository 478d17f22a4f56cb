import { readFileSync } from 'node:fs'
import type { Edit, Mutant } from './mutant.ts'

const ROOT = new URL('../../../', import.meta.url)

/** The changed sources of a mutant, by their URLs. */
export type PatchedSources = ReadonlyMap<string, string>

/** Applies a change. Throws unless the text to replace occurs exactly once. */
export function patched(source: string, { file, find, replace }: Edit, name: string): string {
  const times = source.split(find).length - 1
  if (times !== 1) {
    throw new Error(`the mutant ${name} patches a line of ${file} that occurs ${times} times, not once: ${JSON.stringify(find)}`)
  }
  // A function as the replacement, since `replace` would interpret dollar signs in a string.
  return source.replace(find, () => replace)
}

/** Throws if a change does not apply. */
export function patchedSources({ name, edits }: Mutant): PatchedSources {
  const sources = new Map<string, string>()
  for (const edit of edits) {
    const url = new URL(edit.file, ROOT)
    sources.set(url.href, patched(sources.get(url.href) ?? readFileSync(url, 'utf8'), edit, name))
  }
  return sources
}
