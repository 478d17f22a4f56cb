import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join, sep } from 'node:path'

const ORIGIN = 'https://site.invalid'

/** Throws if a link within the built site is dead. VitePress itself checks neither anchors nor the sidebar. */
export function checkLinks(outDir: string, base: string): void {
  const files = readdirSync(outDir, { recursive: true, encoding: 'utf8' }).filter(file => file.endsWith('.html'))
  const pages = new Map(files.map(file => [base + file.replaceAll(sep, '/'), readFileSync(join(outDir, file), 'utf8')]))

  function exists({ pathname, hash }: URL): boolean {
    const html = pages.get(pathname.replace(/\/$/, '/index.html'))
    if (html === undefined) return !pathname.endsWith('/') && existsSync(join(outDir, pathname.slice(base.length)))
    return hash === '' || html.includes(` id="${decodeURIComponent(hash.slice(1))}"`)
  }

  const dead: string[] = []
  for (const [path, html] of pages) {
    for (const [, href = ''] of html.matchAll(/<a [^>]*?href="([^"]*)"/g)) {
      const target = new URL(href, ORIGIN + path)
      if (target.origin === ORIGIN && !exists(target)) dead.push(`Dead link in ${path}: ${href}`)
    }
  }
  if (dead.length > 0) throw new Error(dead.join('\n'))
}
