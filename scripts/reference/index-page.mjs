// docs/reference/README.md. The site's sidebar lists the pages in the order of their links here.
import { labelOf, linkTo } from './links.mjs'
import { page, table } from './markdown.mjs'
import { HANDWRITTEN, LAST_GROUP, OPTION_GROUPS, PAGES } from './pages.mjs'
import { callablesOf, exportsOf, importPathOf } from './program.mjs'

export function indexPage() {
  const otherPages = Object.entries({ 'metrics.md': 'Metrics and events', ...HANDWRITTEN })
  return page([
    '# Reference',
    introduction(),
    table(['import from', 'functions and classes', 'page'], Object.entries(PAGES).flatMap(rowsOf)),
    otherPages.map(([file, title]) => `- [${title}](${file})`).join('\n'),
    'Times are in milliseconds. The [guides](../README.md) explain when to use each feature.',
  ])
}

function introduction() {
  const link = (name, text) => linkTo(exportsOf('postgres').find(each => each.name === name).symbol, text)
  const groups = [...Object.keys(OPTION_GROUPS), LAST_GROUP].map(title => {
    const names = OPTION_GROUPS[title]?.map(name => `\`${name}\``).join(', ') ?? 'timeouts, polling and limits'
    return `- [${title}](${labelOf(title)}): ${names}`
  })
  return [
    `Start with ${link('tidemark', 'tidemark()')}, which connects to your servers and returns a ${link('Tidemark', 'Tidemark')}, the \`db\` of the guides.`,
    groups.join('\n'),
  ].join('\n\n')
}

/** One row per subpath, because several subpaths export the same names. */
function rowsOf([name, { title, subpaths, first }]) {
  return subpaths.map((subpath, index) => {
    const links = callablesOf(exportsOf(subpath), first).map(each => linkTo(each.symbol, each.name))
    return [`\`${importPathOf(subpath)}\``, links.join(', '), index === 0 ? `[${title}](${name}.md)` : '']
  })
}
