import { existsSync, readFileSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { PROJECT } from './compiled-blocks.js'
import { anchorOf, readDocument } from './document.js'

/** Whether the file and the heading of a link exist. `from` is the linking document, relative to the project. */
export function leadsSomewhere(from: string, target: string): boolean {
  const [file, anchor] = target.split('#') as [string, string?]
  const path = file === '' ? from : join(dirname(from), file)
  if (!existsSync(join(PROJECT, path))) return false
  if (anchor === undefined || statSync(join(PROJECT, path)).isDirectory()) return anchor === undefined
  return readDocument(join(PROJECT, path)).anchors.has(anchor)
}

/** The page at an address relative to the project, or its section up to the next heading. Throws if there is none. */
export function textAt(address: string): string {
  const [file, anchor] = address.split('#') as [string, string?]
  const page = readFileSync(join(PROJECT, file), 'utf8')
  if (anchor === undefined) return page

  const section = page.split(/^(?=#+ )/m).find(each => anchorOf(each.split('\n')[0]!) === anchor)
  if (section === undefined) throw new Error(`${file} has no heading with the anchor ${anchor}`)
  return section
}
