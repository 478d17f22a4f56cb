import { readFileSync } from 'node:fs'

/**
 * Reads a script or style sheet of the demos' pages. In the published package, `scripts/embed-files.mjs` replaces this module
 * by the files' content.
 */
export function pageFile(name: string): string {
  return readFileSync(new URL(`./page/${name}`, import.meta.url), 'utf8')
}
