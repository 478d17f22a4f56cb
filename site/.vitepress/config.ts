import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { slug } from 'github-slugger'
import { defineConfig } from 'vitepress'
import { checkLinks } from './check-links.js'
import { copyPages } from './pages.js'
import { sidebar } from './sidebar.js'

const project = fileURLToPath(new URL('../..', import.meta.url))
const srcDir = join(project, 'site/.tmp/pages')
const { description, version } = JSON.parse(readFileSync(join(project, 'package.json'), 'utf8'))
const icon = readFileSync(join(project, 'src/dashboard/page/icon.svg'), 'base64')

copyPages(project, srcDir)

export default defineConfig({
  title: 'Tidemark',
  description,
  head: [['link', { rel: 'icon', href: `data:image/svg+xml;base64,${icon}` }]],
  srcDir,
  outDir: 'dist',
  cacheDir: '.tmp/cache',
  // The demo's address.
  ignoreDeadLinks: 'localhostLinks',
  buildEnd: ({ outDir, site }) => checkLinks(outDir, site.base),
  // The search index is one large chunk, which loads only when the search opens.
  vite: { build: { chunkSizeWarningLimit: 2_000 } },

  markdown: {
    // Alerts and error messages link to the anchors that GitHub generates.
    anchor: { slugify: heading => slug(heading) },
    // As on GitHub, braces are text: neither attributes nor Vue expressions.
    attrs: { disable: true },
    shikiSetup: shiki => shiki.loadLanguage('js'),
    languageAlias: { cjs: 'js', mjs: 'js' },
    config(markdown) {
      markdown.core.ruler.push('literal-braces', ({ tokens }) => {
        for (const token of tokens.flatMap(block => block.children ?? [])) {
          if (token.type === 'code_inline' && token.content.includes('{{')) token.attrSet('v-pre', '')
        }
      })

      markdown.core.ruler.push('option-tables', ({ tokens, src }) => {
        const lines = src.split('\n')
        for (const token of tokens) {
          if (token.type !== 'thead_open' || token.map === null) continue
          if (lines[token.map[0]]?.startsWith('| option | default |')) token.attrSet('class', 'options')
        }
      })
    },
  },

  themeConfig: {
    nav: [
      { text: 'Manual', link: '/docs/' },
      { text: 'Reference', link: '/docs/reference/' },
      { text: version, link: '/CHANGELOG' },
    ],
    sidebar: sidebar(project),
    outline: [2, 4],
    search: {
      provider: 'local',
      options: {
        detailedView: true,
        miniSearch: {
          searchOptions: {
            combineWith: 'AND',
            // A guide ranks above the many short sections of the reference, and above the pages for contributors.
            boostDocument: (id: string) => (/\/(reference\/|CHANGELOG|ARCHITECTURE|CONTRIBUTING)/.test(id) ? 0.3 : 1),
          },
        },
      },
    },
  },
})
