// Links between the generated pages. An anchor is known only after all pages are drafted, because GitHub numbers headings that
// collide, such as the function `tidemark` and the class `Tidemark`. Drafts therefore contain labels, which `resolveLinks` replaces:
//
//   ### Session⟦7⟧       marks a link target
//   [text](⟦7⟧)          links to it
//   ⟪Promise<Session⟦7⟧>⟫  is code in which a labelled name becomes a link, if it has a target

const labels = new Map()

/** Returns the label of a symbol, or of any other key. */
export function labelOf(key) {
  if (!labels.has(key)) labels.set(key, `⟦${labels.size}⟧`)
  return labels.get(key)
}

export function linkTo(key, code) {
  return `[\`${code}\`](${labelOf(key)})`
}

/** Formats `text` as code. `symbols` maps the names that should become links to their symbols. */
export function linkedCode(text, symbols) {
  // Skips string literals and qualified names, such as `pg.Pool`.
  const names = /'[^']*'|"[^"]*"|(?<![.\w])\w+/g
  return `⟪${text.replaceAll(names, name => (symbols.has(name) ? name + labelOf(symbols.get(name)) : name))}⟫`
}

/** Takes and returns a map from file names to their Markdown. */
export function resolveLinks(drafts) {
  const targets = new Map([...drafts].flatMap(([file, text]) => targetsIn(file, text)))

  function resolve(file, text) {
    const urlOf = label => {
      const target = targets.get(label)
      return target && `${target.file === file ? '' : target.file}#${target.anchor}`
    }
    return text
      .replaceAll(/⟪(.*?)⟫/g, (_, code) => formatCode(code, urlOf))
      .replaceAll(/\[([^[\]]+)\]\((⟦\d+⟧)\)/g, (_, words, label) => (targets.has(label) ? `[${words}](${urlOf(label)})` : words))
      .replaceAll(/⟦\d+⟧/g, '')
  }

  return new Map([...drafts].map(([file, text]) => [file, resolve(file, text)]))
}

function targetsIn(file, text) {
  const uses = new Map()
  return [...text.matchAll(/^#+ (.+?)((?:⟦\d+⟧)*)$/gm)].flatMap(([, heading, headingLabels]) => {
    const slug = heading
      .toLowerCase()
      .replaceAll(/[^\w -]/g, '')
      .replaceAll(' ', '-')
    const earlier = uses.get(slug) ?? 0
    uses.set(slug, earlier + 1)

    const anchor = earlier === 0 ? slug : `${slug}-${earlier}`
    return (headingLabels.match(/⟦\d+⟧/g) ?? []).map(label => [label, { file, anchor }])
  })
}

/** Backticks cannot contain links, so code with links uses an HTML element. */
function formatCode(code, urlOf) {
  const hasLinks = (code.match(/⟦\d+⟧/g) ?? []).some(urlOf)
  if (!hasLinks) return `\`${code}\``

  const escaped = code
    .replaceAll('&', '&amp;')
    .replaceAll('<', '&lt;')
    .replaceAll(/[[\]*_`]/g, '\\$&')
  const linked = escaped.replaceAll(/((?:\w|\\_)+)(⟦\d+⟧)/g, (_, name, label) =>
    urlOf(label) ? `[${name}](${urlOf(label)})` : name,
  )
  return `<code>${linked}</code>`
}
