/**
 * Copies the manual, and every file that it links to, into the folder that VitePress builds. The Markdown is written for the
 * repository, where a README is its folder's index and a link can open a source file or a folder. Here each becomes a page.
 */
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { dirname, extname, join, posix, sep } from 'node:path'

/** Code is matched too, so that text in it that looks like a link is skipped. */
const CODE_OR_LINK = /(`+)[\s\S]*?\1|\]\((?!\w+:)([^()\s#]+)(#[^()\s]*)?\)/g
const PICTURE = /\.(png|svg)$/
const NOT_SOURCE = /^(\..*|node_modules|dist|build|package-lock\.json)$/
const UNLISTED = '---\nsearch: false\naside: false\nnext: false\n---'
const HIGHLIGHTED = new Set(['ts', 'js', 'py', 'rb', 'sql', 'yml', 'sh'])

/** The path on the site of a file of the repository. */
export function sitePath(file: string): string {
  if (PICTURE.test(file)) return file
  if (file.endsWith('.md')) return file.replace(/README\.md$/, 'index.md')
  return `${file.replaceAll('.', '-')}.md`
}

/** Throws if a page links to a file that does not exist. */
export function copyPages(project: string, destination: string): void {
  const manual = readdirSync(join(project, 'docs'), { recursive: true, encoding: 'utf8' })
    .filter(name => name.endsWith('.md'))
    .map(name => `docs/${name.replaceAll(sep, '/')}`)
  const files = new Set(['README.md', ...manual])

  function followLinks(page: string, markdown: string): string {
    return markdown.replace(CODE_OR_LINK, (match, _ticks, target: string | undefined, anchor = '') => {
      if (target === undefined) return match

      const file = linkedFile(project, page, target)
      files.add(file)
      return `](./${posix.relative(posix.dirname(page), sitePath(file))}${anchor})`
    })
  }

  rmSync(destination, { recursive: true, force: true })
  for (const file of files) {
    const copy = join(destination, sitePath(file))
    mkdirSync(dirname(copy), { recursive: true })

    if (PICTURE.test(file)) {
      cpSync(join(project, file), copy)
      // VitePress renames embedded pictures, so a link to one needs this copy.
      cpSync(join(project, file), join(destination, 'public', file))
    } else if (statSync(join(project, file)).isDirectory()) {
      writeFileSync(copy, followLinks(file, folderPage(project, file)))
    } else {
      const text = readFileSync(join(project, file), 'utf8')
      writeFileSync(copy, file.endsWith('.md') ? followLinks(file, text) : sourcePage(file, text))
    }
  }
}

function linkedFile(project: string, page: string, target: string): string {
  const file = posix.join(posix.dirname(page), target).replace(/\/$/, '')
  const isInProject = !file.startsWith('../') && existsSync(join(project, file))
  if (!isInProject) throw new Error(`Dead link in ${page}: ${target} is not in the repository`)

  const readme = posix.join(file, 'README.md')
  return existsSync(join(project, readme)) ? readme : file
}

function folderPage(project: string, folder: string): string {
  const names = readdirSync(join(project, folder)).filter(name => !NOT_SOURCE.test(name))
  const links = names.map(name => `- [\`${name}\`](${posix.basename(folder)}/${name})`)
  return [UNLISTED, `# ${folder}`, ...links].join('\n')
}

function sourcePage(file: string, text: string): string {
  const extension = extname(file).slice(1)
  const language = HIGHLIGHTED.has(extension) ? extension : 'text'
  const fence = '`'.repeat(5)
  return [UNLISTED, `# ${file}`, fence + language, text.trimEnd(), fence].join('\n')
}
