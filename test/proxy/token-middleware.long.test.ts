/** The manual's middleware for Django and Rails. Each framework runs twice, each time before a proxy of its own. */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { tidemark } from '../../src/engines/postgres/index.ts'
import { tokenExchange } from '../../src/http/index.ts'
import { openProxy, type RunningProxy } from '../../src/proxy/open-proxy.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { LOGINS, NO_LOGINS } from '../http/credential-names.ts'
import { isLastingLine, TestDatabase } from '../http/fixtures.ts'
import { pgBouncerMissing, pgBouncerTracksParameters, type Settings, startPgBouncer } from '../support/pgbouncer.ts'
import { whilePaused } from '../support/replicas.ts'
import { proxyOf } from './fixtures.ts'
import { keepFlushing } from './flushing.ts'
import { RawClient } from './raw-client.ts'

const REPLICA = 'replica-1'
const SECRET = 'a secret that two proxies and a Node service share'
const PROJECT = join(import.meta.dirname, '..', '..')
const PYTHON = join(PROJECT, '.tmp', 'python', 'bin', 'python')
const FRAMEWORKS = [
  { name: 'Django', program: PYTHON, file: 'app.py', middleware: 'tidemark.py', isThere: existsSync(PYTHON) },
  {
    name: 'Rails',
    program: 'ruby',
    file: 'app.rb',
    middleware: 'tidemark.rb',
    isThere: spawnSync('ruby', ['-e', '%w[railties activerecord pg webrick].each { gem _1 }']).status === 0,
  },
]

let cluster: Cluster
let proxies: RunningProxy[]
let stopFlushing: () => Promise<void>
let lastId = 0
const children: ChildProcess[] = []

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1, settings: { autovacuum: 'off' } })
  await cluster.query('primary', 'create table notes (id int primary key); insert into notes values (0)')
  await cluster.caughtUp()
  stopFlushing = await keepFlushing(cluster.url('primary'))
  proxies = await Promise.all([startProxy(), startProxy()])
})

function startProxy(more?: { readonly useReplicas: boolean }): Promise<RunningProxy> {
  const limits = { pollTimeoutMs: 60_000, connectTimeoutMs: 60_000, loginTimeoutMs: 60_000 }
  const options = { nodes: cluster.urls, port: 0, secret: SECRET, waitForCatalog: true, logger: { warn() {} }, ...limits }
  return openProxy({ ...options, ...more })
}

afterAll(async () => {
  for (const child of children) child.kill('SIGKILL')
  await Promise.all([...proxies.map(proxy => proxy.close()), stopFlushing()])
  await cluster.close()
})

/** Resolves to the application's address. `checkSeconds`: how long its check of the pooler waits for a second connection. */
function startApp({ program, file, middleware }: (typeof FRAMEWORKS)[number], url: string, checkSeconds = 60): Promise<string> {
  const source = readFileSync(join(PROJECT, 'examples', 'proxy-tokens', middleware), 'utf8')
  const MIDDLEWARE = source.replace(/(?<=POOLER_CHECK_SECONDS = )\d+/, String(checkSeconds))
  const DATABASE_URL = `${url}${url.includes('?') ? '&' : '?'}checkout_timeout=100`
  const env = { PATH: process.env.PATH, RAILS_ENV: 'production', DATABASE_URL, MIDDLEWARE }
  const child = spawn(program, [file], { env, cwd: join(import.meta.dirname, 'token-apps') })
  children.push(child)
  let log = ''
  child.stderr.on('data', chunk => (log += chunk))
  return new Promise((resolve, reject) => {
    child.stdout.once('data', port => resolve(`http://127.0.0.1:${Number(port)}`))
    child.on('close', () => reject(new Error(`the application has ended:\n${log}`)))
  })
}

class Browser {
  readonly #agent = `browser/${Math.random()}`
  readonly cookies = new Map<string, string>()
  readonly counts = { reads: 0, missed: 0, onReplica: 0 }

  get headers(): Headers {
    return new Headers({ 'user-agent': this.#agent, cookie: [...this.cookies].map(pair => pair.join('=')).join('; ') })
  }

  get tokenCookies(): string[] {
    return [...this.cookies]
      .filter(pair => pair[0].startsWith('tidemark.') && !isLastingLine(pair.join('=')))
      .map(([name]) => name)
  }

  keep(headers: Headers): void {
    for (const line of headers.getSetCookie()) {
      const [, name, value] = /^([^=]+)=([^;]*)/.exec(line)!
      if (/max-age=0/i.test(line)) this.cookies.delete(name!)
      else this.cookies.set(name!, value!)
    }
  }

  /** Changes the cookies as if the last write were `ms` older. */
  pause(ms: number): void {
    for (const name of this.tokenCookies) this.cookies.delete(name)
    for (const [name, value] of this.cookies)
      this.cookies.set(
        name,
        value.replace(/^\d+(?=-)/, time => String(Number(time) - ms)),
      )
  }

  /** Leaves the response's cookies to the caller. */
  async post(app: string, query = ''): Promise<{ id: number; response: Response }> {
    const id = ++lastId
    return { id, response: await fetch(`${app}/notes/${id}${query}`, { method: 'POST', headers: this.headers }) }
  }

  async write(app: string): Promise<number> {
    const { id, response } = await this.post(app)
    expect(response.status, await response.text()).toBe(200)
    this.keep(response.headers)
    return id
  }

  async read(app: string, id: number): Promise<string> {
    const response = await fetch(`${app}/notes/${id}`, { headers: this.headers })
    const [server] = (await response.text()).split(' ')
    expect([200, 404]).toContain(response.status)
    this.keep(response.headers)
    this.counts.reads++
    this.counts.missed += Number(!response.ok)
    this.counts.onReplica += Number(server === 'replica')
    return `${response.ok ? 'found' : 'missed'} on the ${server}`
  }
}

async function pauseReplica(): Promise<void> {
  await cluster.caughtUp()
  await cluster.pause(REPLICA)
  onTestFinished(() => cluster.resume(REPLICA))
}

/** Resolves to the address of a note that only the primary has. */
async function unreplicatedNote(app: string): Promise<string> {
  await pauseReplica()
  await cluster.query('primary', `insert into notes values (${++lastId})`)
  return `${app}/notes/${lastId}`
}

const tokensOf = ({ headers }: Response) => [...headers].filter(([name]) => /^(set-cookie|tidemark)/.test(name))
const statusOf = async (url: string, init?: RequestInit) => (await fetch(url, init)).status

/** An author writes to both applications at once, and then reads each row from the other one. Visitors only read. */
async function visit(apps: readonly string[], { visitors = 4, losesCookies = false } = {}) {
  const browsers = Array.from({ length: 1 + visitors }, () => new Browser())
  const rounds = async (browser: Browser, isAuthor: boolean) => {
    for (let round = 0; round < 10; round++) {
      const ids = isAuthor ? await Promise.all(apps.map(app => browser.write(app))) : [0, 0]
      if (losesCookies) browser.cookies.clear()
      await Promise.all(ids.map((id, at) => browser.read(apps[1 - at]!, id)))
    }
  }
  await Promise.all(browsers.map((browser, at) => rounds(browser, at === 0)))
  const sum = (name: keyof Browser['counts']) => browsers.reduce((all, { counts }) => all + counts[name], 0)
  return { reads: sum('reads'), missed: sum('missed'), replicaShare: sum('onReplica') / sum('reads') }
}

for (const framework of FRAMEWORKS) {
  describe(framework.name, () => {
    let started: Promise<[string, string]> | undefined
    const appsOr = (skip: (condition: boolean, note: string) => void) => {
      skip(!framework.isThere, `SKIPPED: missing: ${framework.name}; run: npm run setup:servers (as root, on Debian)`)
      started ??= Promise.all([startApp(framework, proxies[0]!.url), startApp(framework, proxies[1]!.url)])
      return started
    }

    test('at 300 ms lag no write is missed, replicas serve most reads, and a control without cookies misses', async ({
      skip,
    }) => {
      const apps = await appsOr(skip)
      await cluster.lag(REPLICA, 300)
      onTestFinished(() => cluster.lag(REPLICA, 0))
      const result = await visit(apps)
      expect(result.missed).toBe(0)
      expect(result.replicaShare).toBeGreaterThanOrEqual(0.7)
      const control = await whilePaused(cluster, () => visit(apps, { visitors: 0, losesCookies: true }))
      expect(control.missed).toBeGreaterThan(0)
      console.log(`${framework.name}: ${JSON.stringify(result)}; without cookies: ${JSON.stringify(control)}`)
    })

    test('the response that arrives last does not erase a later write, and the cookies become one again', async ({ skip }) => {
      const [one, other] = await appsOr(skip)
      const browser = new Browser()
      const early = await browser.post(one)
      await pauseReplica()
      const late = await browser.post(other)
      for (const { response } of [late, early]) browser.keep(response.headers)
      expect(browser.tokenCookies).toHaveLength(2)
      expect(late.response.headers.get('cache-control')).toContain('private')
      expect(await browser.read(one, late.id)).toBe('found on the primary')
      expect(browser.tokenCookies).toHaveLength(1)
      expect(await browser.read(other, late.id)).toBe('found on the primary')
      expect(await new Browser().read(one, late.id)).toBe('missed on the replica')
    })

    test('a burst adds few cookies and loses no write, also for a Node service', async ({ skip }) => {
      const [one, other] = await appsOr(skip)
      const browser = new Browser()
      browser.cookies.set('login', 'ann')
      const early = await Promise.all(Array.from({ length: 4 }, () => browser.post(one)))
      await pauseReplica()
      const late = await Promise.all(Array.from({ length: 20 }, () => browser.post(one)))
      for (const { response } of [...late, ...early]) browser.keep(response.headers)
      expect(browser.tokenCookies.length).toBeLessThanOrEqual(4)

      const { session } = tokenExchange(new TestDatabase({ secret: SECRET }))(browser.headers)
      expect(session.causal.here.uncertain).toBe(true)
      for (const { id } of late) expect(await browser.read(other, id)).toBe('found on the primary')
      expect(browser.tokenCookies).toHaveLength(1)
    })

    test("another host's clock that is ahead neither hides a burst nor turns the stamp back", async ({ skip }) => {
      const [app] = await appsOr(skip)
      const browser = new Browser()
      const stamp = () => Number(/last-.{5}=(\d+)/.exec(browser.headers.get('cookie')!)![1])
      browser.cookies.set('login', 'ann')
      await browser.write(app)
      browser.pause(-4_000)
      const ahead = stamp()

      const burst = await Promise.all(Array.from({ length: 8 }, () => browser.post(app)))
      for (const { response } of burst) browser.keep(response.headers)
      expect(browser.tokenCookies.length).toBeLessThanOrEqual(4)
      expect(stamp()).toBeGreaterThan(ahead)
    })

    test('expired token cookies lose no write, and the browser returns to the replica', async ({ skip }) => {
      const [app] = await appsOr(skip)
      const browser = new Browser()
      const early = await browser.post(app)
      await pauseReplica()
      const late = await browser.post(app)
      for (const { response } of [late, early]) browser.keep(response.headers)
      expect(late.response.headers.getSetCookie()[0]).toMatch(/Max-Age=60;.*Priority=Low/)

      for (const name of browser.tokenCookies) browser.cookies.delete(name)
      for (let i = 0; i < 2; i++) expect(await browser.read(app, late.id)).toBe('found on the primary')

      await cluster.resume(REPLICA)
      await expect.poll(() => browser.read(app, late.id)).toBe('found on the replica')
    })

    test('after a pause, a lagging replica serves, and the response sets no cookie', async ({ skip }) => {
      const [app] = await appsOr(skip)
      const browser = new Browser()
      const id = await browser.write(app)
      browser.pause(86_400_000)

      await unreplicatedNote(app)
      await expect.poll(() => browser.read(app, id)).toBe('found on the replica')
      expect(tokensOf(await fetch(`${app}/notes/${id}`, { headers: browser.headers }))).toEqual([])
    })

    test("a Node service's WebSocket is not missed after its token has been overwritten", async ({ skip }) => {
      const [app] = await appsOr(skip)
      const browser = new Browser()
      const { response } = await browser.post(app)
      const handshake = new Headers()
      tokenExchange(new TestDatabase({ secret: SECRET }))(browser.headers).apply(handshake, 101)
      for (const headers of [handshake, response.headers]) browser.keep(headers)
      browser.pause(120_000)

      await unreplicatedNote(app)
      expect(await browser.read(app, lastId)).toBe('found on the primary')
    })

    test('the cookie `seen` of 0.6.0 is ignored, and the next write removes it', async ({ skip }) => {
      const [app] = await appsOr(skip)
      const browser = new Browser()
      const older = (await new Browser().post(app)).response.headers.get('tidemark-token')
      await pauseReplica()
      const id = await browser.write(app)
      for (const name of browser.tokenCookies) browser.cookies.delete(name)
      const [name, last] = [...browser.cookies].find(([name]) => name.startsWith('tidemark.last-'))!
      const seen = name.replace('last-', 'seen-')
      browser.cookies.set(seen, `${last.split('.')[0]}.${older}`)

      expect(await browser.read(app, id)).toBe('found on the primary')
      await browser.write(app)
      expect(browser.cookies.has(seen)).toBe(false)
    })

    test('small responses remove the many cookies that 0.5.0 has left', async ({ skip }) => {
      const [app] = await appsOr(skip)
      const browser = new Browser()
      for (let i = 0; i < 30; i++) {
        const token = (await new Browser().post(app)).response.headers.get('tidemark-token')!
        browser.cookies.set(`tidemark.${token.slice(-8)}`, token)
      }

      for (let i = 0; i < 5; i++) {
        const response = await fetch(`${app}/notes/0`, { headers: browser.headers })
        expect(tokensOf(response).join().length).toBeLessThan(1_400)
        browser.keep(response.headers)
      }
      expect(browser.tokenCookies).toHaveLength(1)
    })

    test('a page that fails after its write still hands over the token', async ({ skip }) => {
      const [one, other] = await appsOr(skip)
      await pauseReplica()
      const browser = new Browser()
      const { id, response } = await browser.post(one, '?fail')
      expect(response.status).toBe(500)
      browser.keep(response.headers)
      expect(await browser.read(other, id)).toBe('found on the primary')
    })

    test('a cookie with quotes or a forged token is as none, and does not spoil a good one', async ({ skip }) => {
      const [app] = await appsOr(skip)
      await pauseReplica()
      const [author, stranger] = [new Browser(), new Browser()]
      const id = await author.write(app)
      for (const text of ["it's-not-a-token", "x'%3B select 1/0 --abcdefgh", '%ff%00-abcdefgi', 'a\\', 'A'.repeat(60), '']) {
        for (const { cookies } of [author, stranger]) cookies.set(`tidemark.${text.slice(-8)}`, text)
      }
      expect(await stranger.read(app, id)).toBe('missed on the replica')
      expect(await author.read(app, id)).toBe('found on the primary')
    })

    test('a request that may write reads latest, and a route can say otherwise', async ({ skip }) => {
      const note = await unreplicatedNote((await appsOr(skip))[0])
      for (const method of ['PUT', 'PATCH', 'DELETE']) expect(await statusOf(note, { method }), method).toBe(200)
      expect(await statusOf(`${note}?latest=true`)).toBe(200)
      for (const method of ['GET', 'HEAD', 'OPTIONS']) expect(await statusOf(note, { method }), method).toBe(404)
      expect(await statusOf(`${note}?latest=false`, { method: 'PUT' })).toBe(404)
    })

    test('a route that leaves latest still sees the writes of its client', async ({ skip }) => {
      const [app] = await appsOr(skip)
      const note = await unreplicatedNote(app)
      expect(await statusOf(`${note}?latest=false`, { method: 'PUT', headers: { authorization: 'Bearer a' } })).toBe(200)
      expect((await new Browser().post(app, '?latest=false')).response.status).toBe(200)
    })

    test('a client with credentials and no valid token misses no write', async ({ skip }) => {
      const note = await unreplicatedNote((await appsOr(skip))[0])
      for (const [{ headers, queries }, status] of [
        [LOGINS, 200],
        [NO_LOGINS, 404],
      ] as const) {
        for (const name of headers) expect(await statusOf(note, { headers: { [name]: 'a' } }), name).toBe(status)
        for (const query of queries) expect(await statusOf(`${note}?${query}`), query).toBe(status)
      }
      const forged = { 'tidemark-token': `${'A'.repeat(60)}, it's, \xff, latest, unsure, uncertain-abcdefgh` }
      expect(await statusOf(note, { headers: { ...forged, authorization: 'Bearer a' } })).toBe(200)
      expect(await statusOf(note, { headers: forged })).toBe(404)
    })

    test('a client with credentials that returns its token reads from replicas', async ({ skip }) => {
      const [one, other] = await appsOr(skip)
      const authorization = 'Bearer a'
      const token = (await fetch(`${one}/notes/0`, { headers: { authorization } })).headers.get('tidemark-token')!
      const note = await unreplicatedNote(other)
      await expect.poll(() => statusOf(note, { headers: { authorization, 'tidemark-token': token } })).toBe(404)
      const afterDrop = await fetch(note, { headers: { authorization, 'tidemark-token': `${token}, uncertain-abcdefgh` } })
      expect(afterDrop.status).toBe(200)
      expect(afterDrop.headers.get('tidemark-token-replaces')!.split(',').sort()).toEqual([token.slice(-8), 'abcdefgh'].sort())
    })

    test.for(['Cache-Control', 'CDN-Cache-Control'])(
      'a page with a public %s gets a token only for a write',
      async (name, { skip }) => {
        const [app] = await appsOr(skip)
        const browser = new Browser()
        for (const { response } of [await browser.post(app), await browser.post(app)]) browser.keep(response.headers)
        const key = { 'x-api-key': 'a' }
        for (const headers of [key, browser.headers]) {
          const page = await fetch(`${app}/notes/0?says=${name}`, { headers })
          expect([page.headers.get(name), ...tokensOf(page)]).toEqual(['max-age=60, public'])
        }
        for (const init of [{}, { headers: browser.headers }, { method: 'POST', headers: key }]) {
          const page = await fetch(`${app}/notes/${++lastId}?write&says=${name}`, init)
          expect(page.headers.has('tidemark-token')).toBe(true)
          expect(page.headers.get(name) ?? '').not.toContain('public')
        }
      },
    )

    test('on plain PostgreSQL every request works, and no response changes', async ({ skip }) => {
      const browser = new Browser()
      await browser.write((await appsOr(skip))[0])
      const app = await startApp(framework, cluster.url('primary'))
      for (const headers of [{}, { authorization: 'Bearer a' }, browser.headers]) {
        for (const query of ['', 'latest=true', 'latest=false', 'reconnect']) {
          const note = `${app}/notes/${++lastId}?says=X-Page&${query}`
          for (const method of ['POST', 'GET']) {
            const page = await fetch(note, { method, headers })
            expect([page.status, ...tokensOf(page)], `${method} ${query}`).toEqual([200])
          }
        }
      }
    })

    test('a request without a query needs no primary, and its client keeps its tokens', async ({ skip }) => {
      const [one] = await appsOr(skip)
      const browser = new Browser()
      for (const { response } of [await browser.post(one), await browser.post(one)]) browser.keep(response.headers)

      const own = await startCluster({ replicas: 0 })
      onTestFinished(() => own.close())
      await own.query('primary', 'create table notes (id int primary key); insert into notes values (0)')
      const proxy = await proxyOf({ nodes: own.urls, secret: SECRET, failoverWaitMs: 0 })
      const app = await startApp(framework, proxy.url)
      expect(await statusOf(`${app}/notes/0`)).toBe(200)

      await own.stop('primary')
      for (const headers of [{}, { authorization: 'Bearer a' }, browser.headers]) {
        for (const path of ['probe', 'probe?latest']) {
          const page = await fetch(`${app}/${path}`, { headers })
          expect([page.status, ...tokensOf(page)], path).toEqual([200])
        }
      }
      expect(await statusOf(`${app}/notes/0`)).toBe(500)
    })

    test('at 2 s of lag, an author reads her write back, also after a request without a query', async ({ skip }) => {
      const [one, other] = await appsOr(skip)
      await cluster.lag(REPLICA, 2_000)
      onTestFinished(() => cluster.lag(REPLICA, 0))
      const browser = new Browser()
      const id = await browser.write(one)
      browser.keep((await fetch(`${one}/probe`, { headers: browser.headers })).headers)
      expect(await browser.read(other, id)).toMatch(/^found/)
      await expect.poll(() => browser.read(other, id)).toBe('found on the replica')
    })

    // These are GETs, whose reads depend on the token alone.
    test.for([
      'transaction,read',
      'copy,read',
      'raw',
      'raw_transaction',
      'other_write',
      'read,other_write,read',
      'latest,thread,release',
      'read,release,write,read',
      'write,release,read',
      'write,release',
      'read,reconnect,write,read',
      'write,reconnect,read',
      'abort,transaction,read',
      'write,abort,read',
      'write,abort',
      'write,lose',
      'write,lose,release,read',
    ])('the token has the write of a request that does %s', async (steps, { skip }) => {
      const [one, other] = await appsOr(skip)
      await pauseReplica()
      const [browser, id] = [new Browser(), ++lastId]
      const response = await fetch(`${one}/steps/${id}?do=${steps}`, { headers: browser.headers })
      expect(response.status).toBe(200)
      expect(await response.text()).toMatch(steps.endsWith('read') ? /1$/ : /^$/)

      browser.keep(response.headers)
      expect(await browser.read(other, id)).toBe('found on the primary')
      await expect.poll(() => new Browser().read(other, id)).toBe('missed on the replica')
    })

    /** Sends a request that writes the row `id`, and expects that only its client sees the row. */
    async function expectOwnWrite(app: string, steps: string, init: RequestInit): Promise<void> {
      await pauseReplica()
      const [browser, id] = [new Browser(), ++lastId]
      const response = await fetch(`${app}/steps/${id}?do=${steps}`, init)
      expect(response.status).toBe(200)

      browser.keep(response.headers)
      expect(await browser.read(app, id)).toBe('found on the primary')
      await expect.poll(() => new Browser().read(app, id)).toBe('missed on the replica')
    }

    test.for(['raw_transaction', 'raw_transaction_with_cursor', 'read,thread'])(
      'the token has the write of a POST with an API key that does %s',
      async (steps, { skip }) => {
        const [app] = await appsOr(skip)
        await expectOwnWrite(app, steps, { method: 'POST', headers: { authorization: 'Bearer a' } })
      },
    )

    test('a GET that only reads through another connection gets no token', async ({ skip }) => {
      const [app] = await appsOr(skip)
      const page = await fetch(`${app}/steps/0?do=other_read`)
      expect([page.status, ...tokensOf(page)]).toEqual([200])
    })

    async function appBehindPgBouncer(settings: Settings, checkSeconds?: number, url = proxies[0]!.url): Promise<string> {
      const bouncer = await startPgBouncer(url, { settings })
      onTestFinished(() => bouncer.close())
      return startApp(framework, bouncer.url, checkSeconds)
    }

    test('behind PgBouncer in transaction mode, the primary serves, and other processes learn of writes', async ({ skip }) => {
      const [other] = await appsOr(skip)
      skip(pgBouncerMissing !== undefined, pgBouncerMissing)
      const app = await appBehindPgBouncer({})
      await pauseReplica()

      for (const steps of ['transaction', 'raw_transaction']) {
        const [browser, id] = [new Browser(), ++lastId]
        browser.keep((await fetch(`${app}/steps/${id}?do=${steps}`, { method: 'POST' })).headers)
        expect(await new Browser().read(app, id)).toBe('found on the primary')
        expect(await browser.read(other, id)).toBe('found on the primary')
      }

      const page = await fetch(`${app}/steps/0?do=read`)
      expect([page.status, ...tokensOf(page)]).toEqual([200])
    })

    test('it keeps working if PgBouncer in transaction mode leads directly to the primary', async ({ skip }) => {
      await appsOr(skip)
      skip(pgBouncerMissing !== undefined, pgBouncerMissing)
      const app = await appBehindPgBouncer({}, undefined, cluster.url('primary'))

      const response = await fetch(`${app}/steps/${++lastId}?do=transaction`, { method: 'POST' })
      expect([response.status, ...tokensOf(response)]).toEqual([200])
      expect(await statusOf(`${app}/notes/${lastId}?says=X-Page`)).toBe(200)
    })

    test('it keeps working if PgBouncer in transaction mode leads to a proxy in a dry run', async ({ skip }) => {
      await appsOr(skip)
      skip(pgBouncerMissing !== undefined, pgBouncerMissing)
      const proxy = await startProxy({ useReplicas: false })
      onTestFinished(() => proxy.close())
      const app = await appBehindPgBouncer({}, undefined, proxy.url)

      expect(await new Browser().read(app, 0)).toBe('found on the primary')
    })

    if (pgBouncerTracksParameters()) {
      test('behind PgBouncer in transaction mode with tracking, tokens work', async ({ skip }) => {
        await appsOr(skip)
        const app = await appBehindPgBouncer({ track_extra_parameters: 'IntervalStyle, tidemark.token' })
        await expectOwnWrite(app, 'transaction', { method: 'POST' })
      })
    }

    test('behind PgBouncer in session mode, tokens work', async ({ skip }) => {
      await appsOr(skip)
      skip(pgBouncerMissing !== undefined, pgBouncerMissing)
      await expectOwnWrite(await appBehindPgBouncer({ pool_mode: 'session' }), 'transaction', { method: 'POST' })
    })

    test('also if its pool has no room for the check', async ({ skip }) => {
      await appsOr(skip)
      skip(pgBouncerMissing !== undefined, pgBouncerMissing)
      const app = await appBehindPgBouncer({ pool_mode: 'session', default_pool_size: 1 }, 1)
      const response = await fetch(`${app}/steps/${++lastId}?do=transaction`, { method: 'POST' })
      expect([response.status, response.headers.has('tidemark-token')]).toEqual([200, true])
    })

    test.for(['release', 'reconnect'])(
      'after a %s, a request keeps its guarantee, and gets no new token',
      async (step, { skip }) => {
        const [app] = await appsOr(skip)
        await pauseReplica()
        const author = new Browser()
        const id = await author.write(app)
        const run = async (steps: string, init?: RequestInit) => {
          const response = await fetch(`${app}/steps/${id}?do=${steps}`, init)
          return [await response.text(), ...tokensOf(response)]
        }

        await expect.poll(() => run(`read,${step},read`)).toEqual(['0,0'])
        await expect.poll(() => run(`read,${step},read`, { headers: author.headers })).toEqual(['1,1'])
        await expect.poll(() => run(`read,latest,${step},read`).then(([found]) => found)).toBe('0,1')
        expect((await run(`read,${step},read`, { method: 'PUT' }))[0]).toBe('1,1')
      },
    )

    if (framework.name === 'Django') {
      test('an empty transaction, as of a probe with ATOMIC_REQUESTS, sends no statement', async ({ skip }) => {
        const [app] = await appsOr(skip)
        expect(await (await fetch(`${app}/steps/0?do=empty_transaction`)).text()).toBe('0')
      })

      test('a form with a choice field stays public, and its visitor gets no token', async ({ skip }) => {
        const [app] = await appsOr(skip)
        const visitForm = async () => {
          const page = await fetch(`${app}/form`)
          expect(await page.text()).toContain('<option value="0">')
          return [page.headers.get('cache-control'), ...tokensOf(page)]
        }
        await expect.poll(visitForm).toEqual(['max-age=60, public'])
      })
    }

    if (framework.name === 'Rails') {
      test('the token has a write on a raw_connection that an earlier request has kept', async ({ skip }) => {
        await appsOr(skip)
        const app = await startApp(framework, `${proxies[0]!.url}?pool=1`)
        expect(await statusOf(`${app}/steps/0?do=keep`)).toBe(200)
        await expectOwnWrite(app, 'kept', {})
      })

      test('a streamed body holds a connection only if Rails itself would keep it', async ({ skip }) => {
        const [app] = await appsOr(skip)
        const page = await fetch(`${app}/holds`)
        // Before 7.2, Rails keeps every connection until the body has ended.
        expect(await page.text()).toBe(page.headers.get('releases') === 'true' ? 'held, free' : 'held, held')
        expect(await (await fetch(`${app}/holds?lease`)).text()).toBe('held, held')
      })
    }

    test('a streamed body reads latest', async ({ skip }) => {
      const note = await unreplicatedNote((await appsOr(skip))[0])
      expect(await (await fetch(`${note}?stream`)).text()).toBe('1')
      expect(await statusOf(note)).toBe(404)
    })

    test('a Node service shares the cookies', async ({ skip }) => {
      const [app] = await appsOr(skip)
      const db = await tidemark({ waitForCatalog: true, nodes: cluster.urls, secret: SECRET })
      onTestFinished(() => db.close())
      const browser = new Browser()
      const inNode = async (sql: string) => {
        const { session, respond } = tokenExchange(db)(browser.headers, { user: 'ann' })
        const { rowCount } = await session.run(() => db.pool.query(sql))
        browser.keep(respond(new Response()).headers)
        return rowCount
      }
      await pauseReplica()
      await inNode(`insert into notes values (${++lastId})`)
      expect(await browser.read(app, lastId)).toBe('found on the primary')
      await cluster.resume(REPLICA)
      await pauseReplica()
      expect(await inNode(`select from notes where id = ${await browser.write(app)}`)).toBe(1)
    })
  })
}

test.each([
  ['latest', 'may-write', ';'],
  ['latest', 'may-write', 'begin'],
  ['unsure', 'no-token', ';'],
])('the word %s gives a read the reason %s, which is no fallback (after "%s")', async (word, reason, first) => {
  const { db, url } = proxies[0]!
  await unreplicatedNote('')
  const client = await RawClient.open(url)
  const before = db.stats().reads
  // The primary has another reason while the catalog is uncertain.
  do {
    for (const text of [`set tidemark.token = '${word}'`, first]) await client.value(text)
    expect(await client.value(`select count(*) from notes where id = ${lastId}`)).toBe('1')
    expect(db.stats().reads.fallbacks).toEqual(before.fallbacks)
    await client.value('rollback')
  } while (db.stats().reads.onPrimary[reason] === before.onPrimary[reason])
})

test('with the word latest, the primary serves although the replica has every commit, and a hint still counts', async () => {
  const client = await RawClient.open(proxies[0]!.url)
  const serverOf = (text: string) => client.value(text).then(() => client.value('show tidemark.last'))
  await client.value("set tidemark.token = 'latest,none'")
  for (let round = 0; round < 3; round++) {
    while (!(await serverOf('/* tidemark: replica */ select count(*) from notes'))!.startsWith('replica'));
    expect(await serverOf('select count(*) from notes')).toMatch(/^primary/)
  }
})

describe('behind PgBouncer', () => {
  /** The author writes and takes the token. Then a visitor's request comes between the author's SET and the author's read. */
  async function authorReads(settings: Settings): Promise<string | undefined> {
    const bouncer = await startPgBouncer(proxies[0]!.url, { settings })
    onTestFinished(() => bouncer.close())
    await pauseReplica()
    const [author, visitor] = [await RawClient.open(bouncer.url), await RawClient.open(bouncer.url)]
    const read = `select count(*) from notes where id = ${++lastId}`
    await author.value("set tidemark.token = 'none'")
    await author.value(`insert into notes values (${lastId})`)
    await author.value(`set tidemark.token = '${await author.value('show tidemark.token')}'`)
    await visitor.value("set tidemark.token = 'none'")
    expect(await visitor.value(read)).toBe('0')
    return author.value(read)
  }

  test('the reported token names latest, so that a pooler restores that too', async () => {
    const client = await RawClient.open(proxies[0]!.url)
    expect(await client.query("set tidemark.token = 'none, latest'")).toContain('S tidemark.token latest,none')
    expect(await client.value('show tidemark.token')).toBe('none')
  })

  test('session mode is safe', async ({ skip }) => {
    skip(pgBouncerMissing !== undefined, pgBouncerMissing)
    expect(await authorReads({ pool_mode: 'session' })).toBe('1')
  })

  test("transaction mode without tracking gives a user another's token", async ({ skip }) => {
    skip(pgBouncerMissing !== undefined, pgBouncerMissing)
    expect(await authorReads({ default_pool_size: 1 })).toBe('0')
  })

  if (pgBouncerTracksParameters()) {
    test('transaction mode with tracking is safe', async () => {
      expect(await authorReads({ default_pool_size: 1, track_extra_parameters: 'IntervalStyle, tidemark.token' })).toBe('1')
    })
  }
})
