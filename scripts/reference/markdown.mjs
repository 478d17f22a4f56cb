// Builds Markdown from doc comments and tables.
import { ts } from 'ts-morph'
import { linkTo } from './links.mjs'
import { IN_FULL, PAGES } from './pages.mjs'
import { checker, exportsOf } from './program.mjs'

const exported = Object.values(PAGES).flatMap(({ subpaths }) => subpaths.flatMap(exportsOf))

export function commentOf(symbol) {
  const deprecated = symbol.getJsDocTags(checker).find(({ name }) => name === 'deprecated')
  const note = deprecated ? ` **Deprecated.** ${ts.displayPartsToString(deprecated.text)}` : ''
  return (ts.displayPartsToString(symbol.getDocumentationComment(checker)) + note).trim()
}

/** The comment's first paragraph, with the list that it announces. */
export function summaryOf(symbol) {
  const [first, next = ''] = commentOf(symbol).split('\n\n')
  return /^(-|1\.) /.test(next) ? `${first}\n\n${next}` : first.replace(/:$/, '.')
}

/** The description of a function or type, as a list of at most one Markdown block. */
export function proseOf(symbol) {
  const text = IN_FULL.includes(symbol.name) ? commentOf(symbol) : summaryOf(symbol)
  return text === '' ? [] : [withLinks(text)]
}

/** The first sentence of the comment, on one line. One that announces a list of values includes that list. */
export function firstSentenceOf(symbol) {
  return inline(summaryOf(symbol)).replace(/^(?!- )([^<]*?\.) [A-Z`].*/s, '$1')
}

/** Puts a comment on one line, for lists and tables. */
export function inline(text) {
  return withLinks(text)
    .replaceAll(/\n+ *- /g, '<br>• ')
    .replaceAll(/\n\n|\n(?=\d\. )/g, '<br>')
    .replaceAll(/\s*\n\s*/g, ' ')
}

function tableRow(cells) {
  return `| ${cells.map(cell => cell.replaceAll('|', '\\|')).join(' | ')} |`
}

export function table(titles, rows) {
  return [tableRow(titles), `|${'---|'.repeat(titles.length)}`, ...rows.map(tableRow)].join('\n')
}

/** Joins Markdown blocks into a page. */
export function page(blocks) {
  return `${blocks.filter(Boolean).join('\n\n')}\n`
}

/** Links `{@link X}` to the description of X, and `docs/x.md` to that page of the manual. */
function withLinks(text) {
  const withPages = escapeTags(text).replaceAll(/(?<=\s)docs\/([\w/-]+\.md)(#[\w-]+)?/g, '[$1](../$1$2)')
  return withPages.replaceAll(/\{@link[\s*]+([\w.]+)\s*\}/g, (_, name) => {
    const symbols = new Set(exported.filter(each => each.name === name.split('.')[0]).map(({ symbol }) => symbol))
    // A name can be ambiguous: each framework has its own `readYourWrites`.
    return symbols.size === 1 ? linkTo([...symbols][0], name) : `\`${name}\``
  })
}

/** Outside code, Markdown would take a placeholder such as <name> for HTML, and hide it. */
function escapeTags(text) {
  return text.replaceAll(/(`+)[\s\S]*?\1|<(?=\w)/g, match => (match === '<' ? '&lt;' : match))
}
