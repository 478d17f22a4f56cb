/** A copy of the compiled tree with the changes of one mutant. It is inside the project, so that Node finds the packages. */
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Edit, Mutant } from './mutant.ts'

/** The parts of the tree that the simulator loads. */
const LOADED = ['src/core', 'src/modes', 'src/http', 'proof/simulated', 'src/testing/history', 'proof/sim'] as const

/** Applies a change. Throws unless the text to replace occurs exactly once. */
export function patched(source: string, { file, find, replace }: Edit, name: string): string {
  const times = source.split(find).length - 1
  if (times !== 1) {
    throw new Error(`the mutant ${name} patches a line of ${file} that occurs ${times} times, not once: ${JSON.stringify(find)}`)
  }
  // A function as the replacement, since `replace` would interpret dollar signs in a string.
  return source.replace(find, () => replace)
}

export class MutatedTree {
  readonly directory: string

  /** Throws if a change does not apply, and leaves nothing behind. */
  constructor(compiled: string, temporary: string, mutant: Mutant) {
    const files = new Map<string, string>()
    for (const edit of mutant.edits) {
      const source = files.get(edit.file) ?? readFileSync(join(compiled, edit.file), 'utf8')
      files.set(edit.file, patched(source, edit, mutant.name))
    }
    mkdirSync(temporary, { recursive: true })
    this.directory = mkdtempSync(join(temporary, `${mutant.name}-`))
    for (const part of LOADED) {
      cpSync(join(compiled, part), join(this.directory, part), {
        recursive: true,
        filter: path => !/\.(map|d\.ts)$/.test(path),
      })
    }
    for (const [file, source] of files) writeFileSync(join(this.directory, file), source)
  }

  remove(): void {
    rmSync(this.directory, { recursive: true, force: true })
  }
}
