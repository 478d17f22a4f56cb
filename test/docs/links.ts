import { existsSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { PROJECT } from './compiled-blocks.ts'
import { readDocument } from './document.ts'

/** Whether the file and the heading of a link exist. `from` is the linking document, relative to the project. */
export function leadsSomewhere(from: string, target: string): boolean {
  const [file, anchor] = target.split('#') as [string, string?]
  const path = file === '' ? from : join(dirname(from), file)
  if (!existsSync(join(PROJECT, path))) return false
  if (anchor === undefined || statSync(join(PROJECT, path)).isDirectory()) return anchor === undefined
  return readDocument(join(PROJECT, path)).anchors.has(anchor)
}
