/** examples/next as a production build in two processes, driven by Chromium, with replicas that are 300 ms behind. */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { appendFile, cp, mkdir, rename, writeFile } from 'node:fs/promises'
import { createServer, request } from 'node:http'
import { dirname, join } from 'node:path'
import type { Browser, BrowserContext, Page } from 'playwright-core'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import type { Stats } from '../../src/core/events/stats.ts'
import { readToken } from '../../src/http/protocol/carrier.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { chromiumMissing, launch } from '../dashboard/served-dashboard.ts'
import { closing, listening, running } from '../http/apps/app.ts'
import { testRequestRules } from '../http/request-rules.ts'
import { INSTALL_TIMEOUT_MS, type InstalledExample, installExample } from './install-example.ts'

type Mode = 'sessions' | 'latest' | 'control' | 'user' | 'store'

const ROUNDS = 3
const LAG_MS = 300
const REPLICAS = ['replica-1', 'replica-2']
const SLOW = 300_000

/** Takes the place of the example's `db.ts`, so that one build serves all modes. The control reads from any replica. */
const DB_BY_MODE = `
import { memoryTokenStore } from 'tidemark'
import { Tidemark } from 'tidemark/postgres'
import { config } from './config'

const shared = globalThis as { plain?: Tidemark }
const plain = (more = {}) => (shared.plain ??= Tidemark.open({ ...config, ...more }))
const withUser = async (more = {}) => {
  const open = () => Tidemark.open({ ...config, replicas: config.replicas!.slice(0, 1), ...more })
  return (await import('tidemark/next')).readYourWrites('app', open, { user: req => req.headers['x-user']?.toString() })
}
const modes = {
  sessions: async () => (await import('./glue')).db,
  latest: () => plain({ guarantee: 'latest' }),
  control: () => ({ pool: plain().eventual.pool, stats: () => plain().stats(), currentSession: undefined }),
  user: withUser,
  store: () => withUser({ store: memoryTokenStore() }),
}
export const db: Pick<Tidemark, 'pool' | 'stats' | 'currentSession'> = await modes[process.env.MODE as keyof typeof modes]()
`

/** The route that `testRequestRules` calls. */
const RULES_ROUTE = `
import { db } from '../../db'
import { answer } from './handler'

export async function GET(request: Request) {
  const { type, body } = await answer(db, request.url)
  return new Response(body, { headers: { 'content-type': type } })
}
export { GET as POST, GET as PUT, GET as PATCH, GET as DELETE }
`

/** An action that only reads, and redirects. */
const SEARCH_PAGE = `
import { redirect } from 'next/navigation'
import { hasNote } from '../../notes'

async function search(form: FormData) {
  'use server'
  if (await hasNote(String(form.get('text')))) redirect('/notes?text=' + form.get('text'))
}
export default () => <form action={search}><input name="text" aria-label="Note" /><button>Search</button></form>
`

/** The Pages Router: a route that writes or revalidates, whatever its method, and a static page. */
const PAGES = {
  'api/legacy.ts': `
import type { NextApiRequest, NextApiResponse } from 'next'
import { addNote } from '../../notes'

export default async function handle({ query }: NextApiRequest, res: NextApiResponse) {
  await (query.add ? addNote(String(query.add)) : res.revalidate('/legacy/' + query.revalidate))
  res.json({})
}`,
  'legacy/[text].tsx': `
import type { GetStaticProps } from 'next'
import { hasNote } from '../../notes'

export const getStaticPaths = () => ({ paths: [], fallback: 'blocking' })
export const getStaticProps: GetStaticProps = async ({ params }) => ({ props: { found: await hasNote(String(params!.text)) } })
export default ({ found }: { found: boolean }) => <output>{found ? 'found' : 'missing'}</output>`,
}

let example: InstalledExample
let cluster: Cluster
let browser: Browser
let notes = 0

const envOf = (mode: Mode) => ({
  ...example.env,
  MODE: mode,
  PRIMARY_URL: cluster.url('primary'),
  REPLICA_URLS: REPLICAS.map(name => cluster.url(name)).join(),
  TIDEMARK_SECRET: 'a secret of the examples’ tests',
})

/** Two processes behind a load balancer that sends each request to the other one. */
class Site {
  origin = ''
  log = ''
  readonly #children: ChildProcess[] = []
  #origins: string[] = []
  #closeBalancer = async () => {}

  async start(mode: Mode): Promise<void> {
    this.#origins = await Promise.all([this.#startProcess(mode), this.#startProcess(mode)])
    await this.reads()
    let turn = 0
    const server = createServer((req, res) => {
      const { method, headers } = req
      const forwarded = request(this.#origins[turn++ % 2] + req.url!, { method, headers, agent: false }, answer => {
        answer.pipe(res.writeHead(answer.statusCode!, answer.rawHeaders))
      })
      req.pipe(forwarded.on('error', () => res.destroy()))
    })
    const balancer = running(await listening(server), () => closing(server))
    this.origin = balancer.origin
    this.#closeBalancer = balancer.close
  }

  /** One process, without the load balancer. */
  async startAlone(mode: Mode): Promise<void> {
    this.origin = await this.#startProcess(mode)
    // The first request loads the application.
    await (await fetch(`${this.origin}/api/stats`)).text()
  }

  /** The reads of both processes so far, and those that the primary has served. */
  async reads(): Promise<{ readonly total: number; readonly onPrimary: number }> {
    const fetchReads = async (origin: string) => (await (await fetch(`${origin}/api/stats`)).json()) as Stats['reads']
    const [a, b] = await Promise.all(this.#origins.map(fetchReads))
    return { total: a!.total + b!.total, onPrimary: (a!.byRung.primary ?? 0) + (b!.byRung.primary ?? 0) }
  }

  async stop(): Promise<void> {
    await this.#closeBalancer()
    const alive = this.#children.filter(child => child.exitCode === null && child.signalCode === null)
    await Promise.all(alive.map(child => child.kill('SIGKILL') && once(child, 'exit')))
  }

  #startProcess(mode: Mode): Promise<string> {
    const child = spawn('next', ['start', '--hostname', '127.0.0.1', '--port', '0'], { cwd: example.directory, env: envOf(mode) })
    this.#children.push(child)
    return new Promise((resolve, reject) => {
      let output = ''
      const hear = (part: Buffer) => {
        output += part
        this.log += part
        if (output.includes('Ready')) resolve(/http:\/\/127\.0\.0\.1:\d+/.exec(output)![0])
      }
      child.stdout.on('data', hear)
      child.stderr.on('data', hear)
      child.on('error', reject).on('exit', () => reject(new Error(`next start has ended:\n${output}`)))
    })
  }
}

/** Whether both components of the page show the note. */
async function shows(page: Page): Promise<boolean> {
  await page.locator('main output').nth(1).waitFor()
  return (await page.locator('main output').allTextContents()).every(text => text === 'found')
}

async function visit(page: Page, text: string): Promise<boolean> {
  await page.goto(`/notes?text=${text}`)
  return shows(page)
}

/** Fills the form in, and waits for the headers of the answer. `byScript`: React has taken the form over. */
async function submit(page: Page, text: string, button: string, byScript = true): Promise<void> {
  await page.goto(button === 'Search' ? '/search' : '/')
  if (byScript) await page.waitForFunction("Object.keys(document.forms[0]).some(key => key.startsWith('__reactProps'))")
  await page.getByLabel('Note').fill(text)
  const answered = page.waitForResponse(response => response.request().method() === 'POST')
  await page.getByRole('button', { name: button, exact: true }).click()
  expect('next-action' in (await answered).request().headers()).toBe(byScript)
}

/** Posts to a route handler. A second request comes between its headers and its end. */
async function postThenGet(page: Page, path: string, text: string): Promise<boolean> {
  await page.goto('/')
  return page.evaluate<boolean>(`(async () => {
    const found = async () => (await fetch('/api/notes?text=${text}')).json()
    const answer = await fetch('${path}', { method: 'POST', body: '${text}' })
    await Promise.all([found(), answer.text()])
    return found()
  })()`)
}

/** Each way writes a note, and tells whether its author then sees it. */
const WAYS: Record<string, (page: Page, text: string) => Promise<boolean>> = {
  'action, then a page': (page, text) => submit(page, text, 'Save').then(() => visit(page, text)),
  'action that redirects': (page, text) => submit(page, text, 'Save and show').then(() => shows(page)),
  'route handler': (page, text) => postThenGet(page, '/api/notes', text),
  'streamed route handler': (page, text) => postThenGet(page, '/api/stream', text),
}

describe.skipIf(chromiumMissing !== undefined)(`Next.js${chromiumMissing === undefined ? '' : ` (${chromiumMissing})`}`, () => {
  beforeAll(async () => {
    cluster = await startCluster({ replicas: 2 })
    await cluster.query('primary', 'create table notes (text text primary key); create table rule_notes (id int)')
    await cluster.caughtUp()
    example = await installExample('next')
    await rename(join(example.directory, 'db.ts'), join(example.directory, 'glue.ts'))
    await writeFile(join(example.directory, 'db.ts'), DB_BY_MODE)
    const rules = join(example.directory, 'app', 'rules')
    await cp(new URL('../http/apps/rules-handler.ts', import.meta.url), join(rules, 'handler.ts'))
    await writeFile(join(rules, 'route.ts'), RULES_ROUTE)
    await mkdir(join(example.directory, 'app', 'search'))
    await writeFile(join(example.directory, 'app', 'search', 'page.tsx'), SEARCH_PAGE)
    for (const [name, source] of Object.entries(PAGES)) {
      const file = join(example.directory, 'pages', name)
      await mkdir(dirname(file), { recursive: true })
      await writeFile(file, source)
    }
    // The control must miss from its first read on, and a busy machine must not make a replica unusable.
    await appendFile(
      join(example.directory, 'config.ts'),
      `import { fastest } from 'tidemark'
      Object.assign(config, { waitForCatalog: true, pollTimeoutMs: 30_000, ladder: [fastest({ maxLagMs: 3_600_000 })] })`,
    )
    // The dependencies lie one folder above the copy.
    const root = JSON.stringify(join(example.modules, '..'))
    await writeFile(join(example.directory, 'next.config.mjs'), `export default { turbopack: { root: ${root} } }`)
    await example.run('next', ['build'], envOf('sessions'))
    for (const name of REPLICAS) await cluster.lag(name, LAG_MS)
    browser = await launch()
  }, INSTALL_TIMEOUT_MS)
  afterAll(() => Promise.all([browser?.close(), cluster?.close(), example?.remove()]), SLOW)

  describe.each([false, true])('each kind of client, with a store: %s', hasStore => {
    const site = new Site()
    beforeAll(() => site.startAlone(hasStore ? 'store' : 'user'), SLOW)
    afterAll(() => Promise.all([site.stop(), cluster.resume('replica-1')]), SLOW)
    testRequestRules(() => ({ url: `${site.origin}/rules`, cluster }), hasStore)
  })

  describe.each<Mode>(['sessions', 'latest', 'control'])('%s', mode => {
    const site = new Site()
    const contexts: BrowserContext[] = []
    const newPage = async (javaScriptEnabled = true) => {
      contexts.push(await browser.newContext({ baseURL: site.origin, javaScriptEnabled }))
      contexts.at(-1)!.setDefaultTimeout(SLOW)
      return contexts.at(-1)!.newPage()
    }
    beforeAll(() => site.start(mode), SLOW)
    afterAll(async () => {
      for (const context of contexts) await context.close()
      await site.stop()
    }, SLOW)

    test(mode === 'control' ? 'misses own writes' : 'misses no own write', { timeout: SLOW }, async () => {
      const [author, visitor] = [await newPage(), await newPage()]
      const missed: Record<string, number> = {}
      for (const [name, way] of Object.entries(WAYS)) {
        await author.context().clearCookies()
        missed[name] = 0
        for (let round = 0; round < ROUNDS; round++) {
          const text = `note-${notes++}`
          if (!(await way(author, text))) missed[name]++
          await visit(visitor, text)
          await cluster.caughtUp()
          expect([await visit(author, text), await visit(visitor, text)]).toEqual([true, true])
        }
      }
      const { total, onPrimary } = await site.reads()
      const sum = Object.values(missed).reduce((a, b) => a + b)
      const share = Math.round((100 * (total - onPrimary)) / total)
      const of = ROUNDS * Object.keys(WAYS).length
      console.log(`Next.js, ${mode}: ${sum} of ${of} own writes missed; replicas served ${share} % of ${total} reads`, missed)
      if (mode !== 'control') expect(sum).toBe(0)
      expect(total - onPrimary).toBeGreaterThan(0)

      // On a busy machine a page may take longer than the lag. Paused replicas leave no such luck.
      for (const name of REPLICAS) await cluster.pause(name)
      try {
        for (const [name, way] of Object.entries(WAYS)) {
          await author.context().clearCookies()
          expect(await way(author, `note-${notes++}`), name).toBe(mode !== 'control')
        }
      } finally {
        for (const name of REPLICAS) await cluster.resume(name)
      }
    })

    if (mode !== 'sessions') return
    test.for(['POST', 'GET'])('a %s to pages/api gets its token, and static pages are fresh', { timeout: SLOW }, async method => {
      const [author, visitor] = [(await newPage()).request, (await newPage()).request]
      const [first, second] = [`note-${notes++}`, `note-${notes++}`]
      const get = async (client: typeof author, path: string) => (await client.get(path)).text()
      for (const name of REPLICAS) await cluster.pause(name)
      try {
        for (const text of [first, second]) await author.fetch(`/api/legacy?add=${text}`, { method })
        await expect.poll(() => get(visitor, `/api/notes?text=${first}`)).toBe('false')
        expect(await get(author, `/api/notes?text=${second}`)).toBe('true')
        expect(await get(visitor, `/legacy/${first}`)).toContain('<output>found')
        expect(await get(visitor, `/api/legacy?revalidate=${second}`)).toBe('{}')
        // Once from each process.
        for (let n = 0; n < 2; n++) expect(await get(visitor, `/legacy/${second}`)).toContain('<output>found')
      } finally {
        for (const name of REPLICAS) await cluster.resume(name)
      }
    })

    test('the page behind the redirect of an action sees what that has read', { timeout: SLOW }, async () => {
      const [searcher, visitor] = [await newPage(), await newPage()]
      const text = `note-${notes++}`
      for (const name of REPLICAS) await cluster.pause(name)
      try {
        await cluster.query('primary', 'insert into notes values ($1)', [text])
        await expect.poll(() => visit(visitor, text)).toBe(false)

        await submit(searcher, text, 'Search')
        // Next.js sends that page with the status 200, so the browser gets no token for later ones.
        expect(await shows(searcher)).toBe(true)
      } finally {
        for (const name of REPLICAS) await cluster.resume(name)
      }
    })

    test('only a streamed response makes reads latest; caches are filled by the primary', { timeout: SLOW }, async () => {
      const isLate = async (page: Page) => {
        const cookies = await page.context().cookies()
        expect(cookies).not.toEqual([])
        return cookies.some(({ value }) => readToken(value)?.history.lateUntil !== undefined)
      }
      const visitor = await newPage()
      for (const [name, way] of Object.entries(WAYS)) {
        await way(visitor, `note-${notes++}`)
        expect(await isLate(visitor), name).toBe(name.startsWith('streamed'))
      }

      await visitor.context().clearCookies()
      const author = await newPage(false)
      const text = `note-${notes++}`
      for (const name of REPLICAS) await cluster.pause(name)
      try {
        await submit(author, text, 'Save', false)
        expect(await isLate(author)).toBe(false)
        expect(await (await author.context().request.get(`/api/notes?text=${text}`)).json()).toBe(true)
        // The visitor's own read, in a nested component, goes to a replica. The one that fills the cache does not.
        await visit(visitor, text)
        expect(await visitor.locator('main output').allTextContents()).toEqual(['missing', 'missing'])
        await visitor.goto(`/cached?text=${text}`)
        expect(await visitor.locator('output').textContent()).toBe('found')
      } finally {
        for (const name of REPLICAS) await cluster.resume(name)
      }
      expect(site.log).not.toMatch(/no token|without a session|has no session/)
    })
  })
})
