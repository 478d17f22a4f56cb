// The page for one or more subpaths of the package.
import { labelOf } from './links.mjs'
import { page } from './markdown.mjs'
import { describedTypes } from './option-tables.mjs'
import { OUTLINED } from './pages.mjs'
import { callablesOf, exportsOf, importPathOf, isCallable, isConstant, isError, isFunction } from './program.mjs'
import { classSection, constantLine, errorLine, functionSection, typeSection } from './sections.mjs'

/** The exports that an earlier page has described. */
const described = new Set()

export function apiPage({ title, subpaths, first }) {
  const sections = subpaths.flatMap(subpath => subpathSections(subpath, first))
  for (const { symbol } of subpaths.flatMap(exportsOf)) described.add(symbol)

  const links = subpaths.map(importPathOf).map(path => `[\`${path}\`](#${path.replaceAll('/', '')})`)
  return page([
    `# ${title}`,
    'Generated from the source by `npm run docs:reference`. Your editor shows each entry in full.',
    links.length > 1 ? `On this page: ${links.join(', ')}.` : '',
    ...sections,
  ])
}

function subpathSections(subpath, first) {
  const exported = exportsOf(subpath)
  const own = exported.filter(({ symbol }) => !described.has(symbol))

  // Functions and classes come first, because their sections also describe the options that they take.
  const isOutlined = each => subpath === 'engine' || OUTLINED.includes(each.name)
  const callables = callablesOf(own, first).flatMap(each =>
    isFunction(each) ? functionSection(each, exported) : classSection(each, exported, isOutlined(each)),
  )
  const types = own.filter(each => !isCallable(each) && !isConstant(each) && !describedTypes.has(each.symbol))

  return [
    `## \`${importPathOf(subpath)}\``,
    ...callables,
    ...listSection('Errors', own.filter(isError), errorLine, '[Errors](errors.md) explains each code.'),
    ...listSection('Constants', own.filter(isConstant), constantLine),
    ...types.flatMap(each => typeSection(each, exported, isOutlined(each))),
  ]
}

/** Links to any of the entries lead to the section's heading. */
function listSection(title, entries, lineOf, introduction = '') {
  if (entries.length === 0) return []
  const labels = entries.map(({ symbol }) => labelOf(symbol)).join('')
  return [`### ${title}${labels}`, introduction, entries.map(lineOf).join('\n')]
}
