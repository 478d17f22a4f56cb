/** Derives the sidebar from the manual's tables of contents, so a new page needs only its link in docs/README.md. */
import { readFileSync } from 'node:fs'
import { join, posix } from 'node:path'
import type { DefaultTheme } from 'vitepress'
import { sitePath } from './pages.js'

const CONTENTS = ['docs/README.md', 'docs/reference/README.md']
const LINK_TO_PAGE = /\[([^\]]+)\]\(([^():\s#]+\.md)\)/g

/** Each heading becomes a group. A page is listed where it is first linked without an anchor. */
export function sidebar(project: string): DefaultTheme.SidebarItem[] {
  const listed = new Set(CONTENTS)

  function groupOf(contents: string, section: string): DefaultTheme.SidebarItem[] {
    const items: DefaultTheme.SidebarItem[] = []
    for (const [, text = '', target = ''] of section.matchAll(LINK_TO_PAGE)) {
      const file = posix.join(posix.dirname(contents), target)
      if (listed.has(file)) continue

      listed.add(file)
      items.push({ text: file === 'README.md' ? 'Introduction' : text.replaceAll('`', ''), link: `/${sitePath(file)}` })
    }

    const [heading = ''] = section.split('\n')
    return items.length === 0 ? [] : [{ text: heading, collapsed: false, items }]
  }

  return CONTENTS.flatMap(contents => {
    const sections = readFileSync(join(project, contents), 'utf8').split(/^#+ /m)
    return sections.flatMap(section => groupOf(contents, section))
  })
}
