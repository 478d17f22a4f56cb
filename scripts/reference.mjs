// Generates docs/reference from the types and doc comments of the package's exports: `npm run docs:reference`.
// Fails if an option has no description, or if an optional number or flag has no default.
// With `--check` it writes nothing, and fails if a page is out of date.
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { apiPage } from './reference/api-page.mjs'
import { indexPage } from './reference/index-page.mjs'
import { resolveLinks } from './reference/links.mjs'
import { metricsPage } from './reference/metrics-page.mjs'
import { problems } from './reference/option-tables.mjs'
import { HANDWRITTEN, PAGES } from './reference/pages.mjs'
import { ROOT } from './reference/program.mjs'

const OUTPUT = `${ROOT}docs/reference/`

const drafts = new Map(Object.entries(PAGES).map(([name, page]) => [`${name}.md`, apiPage(page)]))
drafts.set('metrics.md', await metricsPage())
drafts.set('README.md', indexPage())
const pages = resolveLinks(drafts)

if (problems.size > 0) {
  console.error([...problems].join('\n'))
  process.exitCode = 1
} else if (process.argv.includes('--check')) {
  const stale = [...pages].filter(([file, text]) => !existsSync(OUTPUT + file) || readFileSync(OUTPUT + file, 'utf8') !== text)
  if (stale.length > 0) {
    console.error(`out of date: ${stale.map(([file]) => `docs/reference/${file}`).join(', ')}. Run npm run docs:reference.`)
    process.exitCode = 1
  }
} else {
  mkdirSync(OUTPUT, { recursive: true })
  for (const file of readdirSync(OUTPUT)) if (!pages.has(file) && !(file in HANDWRITTEN)) rmSync(OUTPUT + file)
  for (const [file, text] of pages) writeFileSync(OUTPUT + file, text)
}
