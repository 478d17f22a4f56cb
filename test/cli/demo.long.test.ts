/** The demo as a person runs it: a process of its own, seen through HTTP, and gone without a trace after Ctrl-C. */
import type { ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { createServer, IncomingMessage, ServerResponse } from 'node:http'
import { type AddressInfo, Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { BrowserContextOptions, Page } from 'playwright-core'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { Browser, UnavailableError } from '../../src/cli/demo/browser.ts'
import type { DemoState } from '../../src/cli/demo/demo-page.ts'
import { evaluate } from '../../src/cli/demo/once.ts'
import { AcknowledgedPosts } from '../../src/cli/demo/photos/acknowledged-posts.ts'
import { photoRoutes } from '../../src/cli/demo/photos/photo-app.ts'
import { authorOf, rememberPost } from '../../src/cli/demo/photos/visitor.ts'
import { pathOf, type Store } from '../../src/cli/demo/policies/policies.ts'
import { PRESET_NAMES } from '../../src/cli/demo/policies/presets.ts'
import { POLICY_NAMES, type PolicyName, type Score, Scoreboard } from '../../src/cli/demo/policies/scoreboard.ts'
import { allProcesses, commandLine } from '../../src/testing/process-info.ts'
import { chromiumMissing, launch } from '../dashboard/served-dashboard.ts'
import { until } from '../support/database.ts'
import { PATIENCE_MS } from '../support/patience.ts'
import { CompiledCli } from './compiled-cli.ts'
import { openDemo } from './open-demo.ts'

/** More than it takes to read back, and little enough to wait for. */
const LAG_MS = 1_500
/** Far longer than any of it takes. */
const POLL = { timeout: PATIENCE_MS }
/** Each of five policies may take nine seconds on a busy machine, and servers have to start and stop. */
const ONCE_TIMEOUT_MS = 120_000
const NO_SIGNAL = new AbortController().signal

let cli: CompiledCli
/** The directory for temporary files of the demo's processes. */
let temporary: string

beforeAll(async () => {
  cli = await CompiledCli.compile()
  temporary = mkdtempSync(join(tmpdir(), 'tidemark-test-demo-'))
  chmodSync(temporary, 0o777)
})

afterAll(() => {
  cli.remove()
  rmSync(temporary, { recursive: true })
})

const startDemo = (...args: string[]) => openDemo(cli, args, { TMPDIR: temporary })

const visit = (url: string, policy: PolicyName) => new Browser(`${url}/${pathOf(policy)}`, NO_SIGNAL)

const leftProcesses = () => allProcesses().filter(pid => commandLine(pid).includes(temporary))
const leftFiles = () => readdirSync(temporary).filter(name => name.startsWith('tidemark-cluster-'))

/** The cookies of a visitor who has posted to a demo in this test's own process. */
function cookiesAfterPost(): string[] {
  const req = new IncomingMessage(new Socket())
  const res = new ServerResponse(req)
  authorOf(req, res)
  rememberPost(res, { primary: 'primary', id: 7, caption: 'Gone', reportedLost: false })
  return (res.getHeader('Set-Cookie') as string[]).map(cookie => cookie.split(';')[0]!)
}

describe('the page', () => {
  let demo: ChildProcess
  let url: string

  beforeAll(async () => {
    const started = await startDemo('--lag', String(LAG_MS))
    demo = started.demo
    url = started.url
  })

  afterAll(async () => {
    demo.kill('SIGINT')
    await once(demo, 'exit')
  })

  const state = async () => (await (await fetch(`${url}/state`)).json()) as DemoState
  const settings = (fields: Record<string, string>, headers: Record<string, string> = {}) =>
    fetch(`${url}/settings`, { method: 'POST', body: new URLSearchParams(fields), headers })
  const scoreOf = async (name: PolicyName) => (await state()).scores.find(score => score.name === name)!

  /** Lets the replicas catch up, so that none counts as stuck, and then holds back all later writes. Resets the counts. */
  async function holdReplicas(): Promise<void> {
    onTestFinished(async () => void (await settings({ lagMs: String(LAG_MS) })))
    await settings({ lagMs: '0' })
    const isLevel = ({ positions }: DemoState) => new Set(Object.values(positions).map(each => each?.offset)).size === 1
    await until(async () => isLevel(await state()), 'the replicas have caught up')
    await settings({ lagMs: '60000', reset: '1' })
  }

  test('shows both sides, and loads nothing but its own script and style', async () => {
    const response = await fetch(url)
    const page = await response.text()
    expect(response.headers.get('content-security-policy')).toContain("default-src 'none'; script-src 'self'")
    expect(page).toMatch(/The author[\s\S]*A follower/)
    expect(page).not.toMatch(/<script(?! src="\/app\.js" type="module"><\/script>)|style=|https?:/)
    for (const [path, type] of Object.entries({
      '/app.js': 'text/javascript',
      '/shared.js': 'text/javascript',
      '/style.css': 'text/css',
    })) {
      const asset = await fetch(url + path)
      expect([asset.status, asset.headers.get('content-type')]).toEqual([200, `${type}; charset=utf-8`])
    }
  })

  test('an author misses the own photo with any replica; a follower does not know', async () => {
    await holdReplicas()
    const author = visit(url, 'any replica')
    expect(await author.post('/photos', { caption: 'First light' })).toMatch(/Your photo is missing!.*db-[23]/)
    expect(await visit(url, 'any replica').get('/feed')).not.toContain('is missing')
    await settings({ lagMs: String(LAG_MS) })
    await expect.poll(() => author.get('/me'), POLL).toMatch(/Your photo is here/)
    const { writes, violations, followerReadsByNode } = await scoreOf('any replica')
    expect(writes).toBe(1)
    expect(violations).toBeGreaterThan(0)
    expect(followerReadsByNode['db-1']).toBe(0)
  })

  test('with Tidemark the photo is there at once, from the primary, and later from a replica', async () => {
    await holdReplicas()
    const author = visit(url, 'tidemark')
    expect(await author.post('/photos', { caption: 'Second light' })).toMatch(/Your photo is here.*<b>db-1<\/b>/)
    expect(await visit(url, 'tidemark').get('/feed')).toMatch(/served by <b>db-[23]<\/b>/)
    await settings({ lagMs: String(LAG_MS) })
    await expect.poll(() => author.get('/me'), POLL).toMatch(/Your photo is here.*<b>db-[23]<\/b>/)
    const { ownReads, violations, readsByNode } = await scoreOf('tidemark')
    expect([violations, ownReads > 1, readsByNode['db-1']! > 0]).toEqual([0, true, true])
  })

  test.each(['latest', 'commit wait'] as const)(
    'with %s a follower sees the photo at once, and lag decides where',
    async policy => {
      await holdReplicas()
      const [author, follower] = [visit(url, policy), visit(url, policy)]
      let posts = 0
      const postAndLook = async () => {
        const caption = `Shared light ${++posts}.`
        await author.post('/photos', { caption })
        const feed = await follower.get('/feed')
        expect(feed).toContain(caption)
        return /served by <b>(db-\d)/.exec(feed)?.[1]
      }

      expect(await postAndLook()).toBe('db-1')

      await settings({ lagMs: '0' })
      await postAndLook()
      await expect.poll(() => follower.get('/feed'), POLL).toMatch(/served by <b>db-[23].*Shared light 2/s)
      expect(await scoreOf(policy)).toMatchObject({ writes: posts, violations: 0 })
    },
  )

  test('shows a median only from the third value on', async () => {
    await settings({ reset: '1' })
    const author = visit(url, 'primary')
    const medians: (number | null)[] = []
    for (const caption of ['One', 'Two', 'Three']) {
      await author.post('/photos', { caption })
      medians.push((await scoreOf('primary')).writeP50Ms)
    }
    expect(medians).toEqual([null, null, expect.any(Number)])
  })

  test.each(['latest', 'sessions', 'commit-wait'])('links to the dashboard of its cluster with %s', async name => {
    const visitor = new Browser(url, NO_SIGNAL)
    expect(await visitor.get('/')).toContain(`href="/dashboard/${name}/"`)
    expect(await visitor.get(`/dashboard/${name}/`)).toContain('Topology')
  })

  test.each(['latest', 'sessions', 'commit-wait'])(
    'the dashboard with %s has a canary, and reports no mixed modes or tokens',
    async name => {
      const author = new Browser(url, NO_SIGNAL)
      for (const path of ['tidemark', 'commit-wait', 'latest']) await author.post(`/${path}/photos`, { caption: 'All modes' })

      const events = await fetch(`${url}/dashboard/${name}/events`)
      let seen = ''
      for await (const chunk of events.body!.pipeThrough(new TextDecoderStream())) {
        seen += chunk
        if (/"canaryReads":[1-9].*\n/.test(seen)) break
      }

      expect(seen).toMatch(/"violations":0,"canaryReads":[1-9]/)
      expect(seen).not.toMatch(/without commit wait|unknown-key/)
    },
  )

  describe.skipIf(chromiumMissing !== undefined)('in Chromium', () => {
    async function newPage(options?: BrowserContextOptions): Promise<Page> {
      const browser = await launch()
      onTestFinished(() => browser.close())

      const page = await browser.newPage(options)
      page.setDefaultTimeout(PATIENCE_MS)
      return page
    }

    /** Opens the page with stopped timers, so that it posts only when the test advances its clock. */
    async function openStopped(): Promise<Page> {
      await holdReplicas()

      const page = await newPage({ reducedMotion: 'reduce' })
      await page.clock.install({ time: 0 })
      await page.clock.pauseAt(3_600_000)
      await page.goto(url)
      return page
    }

    const profileOf = (page: Page, policy: PolicyName) => page.locator(`[data-side="${policy}"] [data-profile]`)

    async function postByHand(page: Page, caption: string): Promise<void> {
      await page.getByLabel('Caption').fill(caption)
      await page.keyboard.press('Enter')
      for (const policy of ['any replica', 'latest', 'tidemark'] as const) {
        await profileOf(page, policy).getByText(caption).waitFor({ state: 'attached' })
      }
    }

    test('opens with one post missing without Tidemark, and present with its default', async () => {
      const page = await openStopped()
      await postByHand(page, 'Side by side')

      expect(await page.locator('.side:visible h2').allInnerTexts()).toEqual([
        expect.stringContaining('Without Tidemark'),
        expect.stringContaining('With Tidemark: the default'),
      ])
      expect(await page.locator('[data-profile]:visible .verdict strong').allInnerTexts()).toEqual([
        'Your photo is missing!',
        'Your photo is here',
      ])
    })

    test('a blank caption is refused, and not taken for an outage', async () => {
      const page = await openStopped()
      await page.getByLabel('Caption').fill('  ')
      expect(await page.locator('[name=caption]:invalid').count()).toBe(1)

      await page.evaluate("document.querySelector('#post').noValidate = true")
      await page.keyboard.press('Enter')
      await profileOf(page, 'latest').getByText('Nothing was saved: a caption needs').waitFor()
    })

    test('buttons pause and resume a replica', async () => {
      const page = await openStopped()
      await page.getByRole('button', { name: 'Pause db-2' }).click()
      await page.locator('[data-mark=db-2]').getByText('paused').waitFor()

      await page.getByRole('button', { name: 'Resume db-2' }).click()
      await expect.poll(state).toMatchObject({ paused: [], ofCommitWait: { paused: [] } })
    })

    test('the log shows the token ahead of the replicas until they reach it, and explains each read', async () => {
      const page = await openStopped()
      await page.getByLabel('Sessions with tokens').check()
      const text = (selector: string) => page.locator(selector).innerText()
      const stem = (selector: string) => `parseFloat(getComputedStyle(document.querySelector('${selector}'), '::before').left)`
      const pixelsBehind = (node: string) => page.evaluate<number>(`${stem('#token')} - ${stem(`[data-mark=${node}]`)}`)
      const reload = () =>
        page
          .getByRole('button', { name: 'Reload' })
          .click()
          .then(() => text('#why'))

      await postByHand(page, 'Marked')
      await expect.poll(() => text('#token code')).toMatch(/^0\/[0-9A-F]+$/)
      await expect.poll(reload).toMatch(/^The primary db-1 answered her last read, because no replica/)
      await expect.poll(reload).toContain(`her token (${await text('#token code')})`)
      await expect.poll(() => text('[data-mark=db-2]')).toContain('behind her token')
      await expect.poll(() => pixelsBehind('db-2')).toBeGreaterThan(0)
      await expect.poll(() => pixelsBehind('db-1')).toBeLessThanOrEqual(0)
      await page.locator('[data-side=tidemark] [data-count=violations][data-verdict=good]').waitFor()

      const link = page.getByRole('link', { name: 'Explain her token' })
      const [dashboard] = await Promise.all([page.context().waitForEvent('page'), link.click()])
      await expect.poll(() => dashboard.locator('#explanation').innerText()).toContain(`applied ${await text('#token code')}`)
      await dashboard.close()

      await settings({ lagMs: '0' })
      await expect.poll(() => text('[data-mark=db-2]')).toContain('has reached her token')
      await expect.poll(() => pixelsBehind('db-2')).toBeLessThanOrEqual(0)
      await expect.poll(reload).toMatch(/^Replica db-[23] answered her last read, because it had reached her token/)

      await page.getByRole('radio', { name: /^The default/ }).check()
      await expect.poll(() => text('#token')).toMatch(/token\s+not used in this mode/)
    })

    test('a post by hand stops the automatic posts and reloads', async () => {
      const page = await openStopped()
      // After this automatic post, its reload is pending.
      await page.clock.runFor(400)
      await profileOf(page, 'any replica').locator('.missing').waitFor()

      await postByHand(page, 'By hand')
      await page.clock.runFor(20_000)
      // The author's requests run in order, so any automatic one has ended before this one.
      await postByHand(page, 'Once more')

      expect(await scoreOf('any replica')).toMatchObject({ writes: 3, ownReads: 3 })
    })

    test('a button sets a low lag, and moves the slider', async () => {
      const page = await openStopped()
      await page.getByRole('button', { name: 'Try 20 ms' }).click()

      await expect.poll(() => page.locator('#lag-value').innerText()).toBe('20 ms')
      expect(await page.getByRole('slider').inputValue()).toBe('2')
      expect((await state()).lagMs).toBe(20)
    })

    test('on a phone, the first screen has the photos of both sides', async () => {
      const viewport = { width: 390, height: 664 }
      const page = await newPage({ viewport })
      await page.goto(url)
      await profileOf(page, 'latest').locator('li').first().waitFor()

      const bottom = "document.querySelector('[data-side=latest] [data-profile] li').getBoundingClientRect().bottom"
      expect(await page.evaluate(bottom)).toBeLessThan(viewport.height)
      expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(viewport.width)
    })
  })

  test('numbers arrive without being requested', async () => {
    await settings({ reset: '1' })
    const leaving = new AbortController()
    const events = await fetch(`${url}/events`, { signal: leaving.signal })
    expect(events.headers.get('content-type')).toContain('text/event-stream')
    const reader = events.body!.pipeThrough(new TextDecoderStream()).getReader()
    let seen = ''
    const sees = async (pattern: RegExp) => {
      while (!pattern.test(seen)) seen += (await reader.read()).value
    }
    await sees(/"name":"primary","writes":0,/)
    await visit(url, 'primary').post('/photos', { caption: 'Fourth light' })
    await sees(/"name":"primary","writes":1,"reads":1,"ownReads":1,"violations":0,[^{]*"readsByNode":\{"db-1":1,/)
    leaving.abort()
  })

  test('the lag can be changed, and the change takes effect', async () => {
    await settings({ lagMs: '60000' })
    expect((await state()).lagMs).toBe(60_000)
    const author = visit(url, 'any replica')
    expect(await author.post('/photos', { caption: 'Fifth light' })).toContain('Your photo is missing!')
    await settings({ lagMs: String(LAG_MS) })
    await expect.poll(() => author.get('/me'), POLL).toContain('Your photo is here')
  })

  test('escapes hostile text, also in the message about a missing photo', async () => {
    const hostile = `</span><script>alert("x")</script><img src=x onerror='y'>&amp;`
    const shown = '&lt;/span&gt;&lt;script&gt;alert(&quot;x&quot;)&lt;/script&gt;&lt;img src=x onerror=&#39;y&#39;&gt;&amp;amp;'
    const author = visit(url, 'any replica')
    const missing = await author.post('/photos', { caption: hostile })
    let profile = missing
    const look = async () => {
      profile = await author.get('/me')
      return profile
    }
    await expect.poll(look, POLL).toContain('Your photo is here')
    for (const page of [missing, profile]) {
      expect(page).toContain(shown)
      expect(page).not.toMatch(/<script|<img/)
    }
  })

  test('refuses invalid photos, requests from other sites, and unknown paths', async () => {
    const post = (caption: string, headers = {}) =>
      fetch(`${url}/latest/photos`, { method: 'POST', body: new URLSearchParams({ caption }), redirect: 'manual', headers })
    const statuses = await Promise.all([
      post(' '),
      post('x'.repeat(81)),
      post('a\0b'),
      post('fine', { 'sec-fetch-site': 'cross-site' }),
      fetch(`${url}/replica`, { method: 'POST', body: new URLSearchParams({ node: 'db-9', action: 'kill' }) }),
      settings({ preset: 'none' }),
      settings({ lagMs: '-1' }),
      fetch(`${url}/promote`, { method: 'POST', headers: { 'sec-fetch-site': 'cross-site' } }),
      settings({ lagMs: '1e9' }),
      settings({ reset: '1' }, { 'sec-fetch-site': 'same-site' }),
      fetch(`${url}/../etc/passwd`),
      fetch(`${url}/constructor`),
      fetch(`${url}/latest/photos`),
      fetch(url, { headers: { cookie: 'tidemark-demo-last-post=%; tidemark-demo-author=1; tidemark.x=y' } }),
    ])
    expect(statuses.map(({ status }) => status)).toEqual([400, 400, 400, 403, 400, 400, 400, 403, 400, 403, 404, 404, 404, 200])
    expect((await state()).failover.promotions).toBe(0)
  })
})

describe('a failover', () => {
  let demo: ChildProcess
  let url: string
  let stderr = ''

  beforeAll(async () => {
    const started = await startDemo('--lag', '300', '--preset', 'token-fence')
    demo = started.demo
    url = started.url
    demo.stderr!.on('data', chunk => {
      stderr += chunk
    })
  })

  afterAll(async () => {
    demo.kill('SIGINT')
    await once(demo, 'exit')
  })

  const state = async () => (await (await fetch(`${url}/state`)).json()) as DemoState
  const promote = () => fetch(`${url}/promote`, { method: 'POST' })
  const tidemarkScore = async () => (await state()).scores[2]!

  /** Posts once the primary is dead, because a write that is in flight when it dies must fail. */
  async function expectPostToWait(policy: PolicyName, earlierPromotions: number): Promise<void> {
    const hasDied = ({ down, failover }: DemoState) => down.length > 0 || failover.promotions > earlierPromotions
    await until(async () => hasDied(await state()), 'the primary is dead', POLL.timeout)

    expect(await visit(url, policy).post('/photos', { caption: 'Meanwhile' })).toContain('Your photo is here')
  }

  /** Posts and looks until told to end, whatever the answers are. */
  function load(): () => Promise<void> {
    let ended = false
    const author = visit(url, 'tidemark')
    const running = (async () => {
      for (let post = 1; !ended; post++) {
        for (const request of [() => author.post('/photos', { caption: `Photo ${post}` }), () => author.get('/me')]) {
          await request().catch(error => {
            if (!(error instanceof UnavailableError)) throw error
          })
        }
      }
    })()
    return () => {
      ended = true
      return running
    }
  }

  test('under load, a post waits for the new primary, and no author misses a photo with Tidemark', async () => {
    expect(await state()).toMatchObject({ preset: 'token-fence', primary: 'db-1', down: [] })
    const stop = load()
    await expect.poll(async () => (await tidemarkScore()).ownReads, POLL).toBeGreaterThan(3)
    const promoted = promote()
    await expect.poll(async () => (await state()).failover.blocked, POLL).toMatch(/being promoted/)
    expect((await promote()).status).toBe(409)
    await expectPostToWait('tidemark', 0)
    expect((await promoted).status).toBe(200)
    const { story, blocked } = (await state()).failover
    expect(`${story} ${blocked}`).not.toMatch(/coming back.*coming back/)
    const { writes, ownReads } = await tidemarkScore()
    await expect.poll(async () => (await tidemarkScore()).writes, POLL).toBeGreaterThan(writes + 3)
    await expect.poll(async () => (await tidemarkScore()).ownReads, POLL).toBeGreaterThan(ownReads + 3)
    await stop()
    const { primary, failover, scores } = await state()
    expect([/^db-[23]$/.test(primary), failover.promotions]).toEqual([true, 1])
    expect(failover.story).toMatch(/^“db-1” was killed and “db-[23]” promoted: no primary for \d+\.\d s\./)
    expect(scores[2]!.violations).toBe(0)
    await expect.poll(async () => (await state()).positions[primary]?.timeline).toMatch(/\/2$/)
    expect(stderr.split('\n').length).toBeLessThan(20)
  })

  test('and another, with every policy served by what is left; without a replica the button says why', async () => {
    await expect.poll(async () => (await state()).failover.blocked, POLL).toBeNull()
    const promoted = promote()
    await expectPostToWait('primary', 1)
    expect((await promoted).status).toBe(200)
    const { failover, down } = await state()
    expect(failover.promotions).toBe(2)
    for (const policy of POLICY_NAMES) {
      const author = visit(url, policy)
      const posted = () => author.post('/photos', { caption: 'After all that' }).catch(String)
      await expect.poll(posted, POLL).toMatch(/After all that/)
    }
    if (down.length < 2) return
    expect(failover.blocked).toMatch(/No replica is left/)
    expect((await promote()).status).toBe(409)
  })
})

describe('presets', () => {
  test('each can be chosen while the demo runs, keeps what an author has written, and counts afresh', async () => {
    const { demo, url } = await startDemo('--lag', '300')
    const settings = (fields: Record<string, string>) =>
      fetch(`${url}/settings`, { method: 'POST', body: new URLSearchParams(fields) })
    const author = visit(url, 'tidemark')
    for (const preset of PRESET_NAMES) {
      await author.post('/photos', { caption: `Before ${preset}` })
      const changed = (await (await settings({ preset })).json()) as DemoState
      expect([changed.preset, changed.scores[2]!.reads]).toEqual([preset, 0])
      expect(await author.get('/me')).toMatch(/Your photo is here/)
      expect(await author.post('/photos', { caption: `With ${preset}` })).toMatch(/Your photo is (here|saved)/)
      expect(await (await fetch(url)).text()).toMatch(new RegExp(` selected>[A-Z][a-z ]+ \\(${preset}\\)</option>`))
    }
    demo.kill('SIGINT')
    await once(demo, 'exit')
  })

  test('with the session cache, the page after each post comes from memory, with the earlier photos', async () => {
    const { demo, url } = await startDemo('--lag', '60000', '--preset', 'write-through-cache')
    onTestFinished(async () => {
      demo.kill('SIGINT')
      await once(demo, 'exit')
    })
    const author = visit(url, 'tidemark')
    await author.get('/me')

    const captions: string[] = []
    async function post(): Promise<string> {
      captions.unshift(`Photo ${captions.length}`)
      const page = await author.post('/photos', { caption: captions[0]! })
      expect(page.match(/Photo \d+(?=<\/span>)/g)).toEqual(captions.slice(0, 12))
      return page
    }

    // The first reads bypass the cache while the catalog is checked.
    await expect.poll(post, POLL).toContain('served from <b>memory</b>')
    await expect.poll(post, POLL).toContain('served from <b>memory</b>')
  })

  test('an unknown preset is refused, and the error lists all presets', async () => {
    const { code, stdout, stderr } = await cli.run(['demo', '--preset', 'slowest'])
    expect([code, stdout]).toEqual([2, ''])
    expect(stderr).toContain("not 'slowest'")
    for (const preset of PRESET_NAMES) expect(stderr).toContain(preset)
  })
})

test('a photo from an earlier run of the demo does not count as missing', async () => {
  const { demo, url } = await startDemo('--replicas', '1')
  onTestFinished(async () => {
    demo.kill('SIGINT')
    await once(demo, 'exit')
  })

  const profile = await fetch(`${url}/tidemark/me`, { headers: { cookie: cookiesAfterPost().join('; ') } })

  expect(await profile.text()).toContain('Your profile, as served by')
})

describe('a lost write', () => {
  test('is a violation only if it was not reported', async () => {
    const readAs = async (mayLack: boolean, cookies: string) => {
      const scoreboard = new Scoreboard(['tidemark'], ['primary'])
      const store: Store = { write: async () => [], read: async () => ({ rows: [], node: 'primary', mayLack }) }
      const handle = (req: IncomingMessage, res: ServerResponse) =>
        photoRoutes['GET /me']!(req, res, store, {
          policy: 'tidemark',
          table: 'photos',
          scoreboard,
          posts: new AcknowledgedPosts(),
          primary: () => 'primary',
        })
      const server = createServer(handle).listen(0, '127.0.0.1')
      await once(server, 'listening')
      const { port } = server.address() as AddressInfo
      const response = await fetch(`http://127.0.0.1:${port}/me`, { headers: { cookie: cookies } })
      const page = await response.text()
      server.close()
      const { violations, lostWritesReported } = scoreboard.score('tidemark')
      return { violations, lostWritesReported, page, cookie: response.headers.getSetCookie()[0]?.split(';')[0] ?? '' }
    }
    const [author, posted] = cookiesAfterPost()
    const silent = await readAs(false, `${author}; ${posted}`)
    expect(silent).toMatchObject({ violations: 1, lostWritesReported: 0, page: expect.stringContaining('is missing') })
    const damaged = await readAs(false, `${author}; ${posted}%`)
    expect(damaged).toMatchObject({ violations: 0, page: expect.stringContaining('Your profile') })
    const reported = await readAs(true, `${author}; ${posted}`)
    expect(reported).toMatchObject({ violations: 0, lostWritesReported: 1, page: expect.stringContaining('was lost') })
    const later = await readAs(false, `${author}; ${reported.cookie}`)
    expect(later).toMatchObject({ violations: 0, lostWritesReported: 0, page: expect.stringContaining('was lost') })
  })
})

describe('the end', () => {
  test.each([
    ['SIGINT', 0],
    ['SIGTERM', 0],
  ] as const)('after %s no server and no file is left, while people watch', async (signal, code) => {
    const { demo, url } = await startDemo('--replicas', '1')
    expect(leftProcesses()).not.toEqual([])
    expect(leftFiles()).toHaveLength(2)
    const watching = (await fetch(`${url}/events`)).text().catch(() => 'cut')
    const exited = once(demo, 'exit')
    demo.kill(signal)
    expect(await exited).toEqual([code, null])
    await watching
    expect([leftProcesses(), leftFiles()]).toEqual([[], []])
  })

  test('Ctrl-C while the servers start ends that too', async () => {
    const demo = cli.start(['demo', '--port', '0'], { TMPDIR: temporary })
    const exited = once(demo, 'exit')
    await expect.poll(leftFiles, POLL).toHaveLength(2)
    demo.kill('SIGINT')
    expect(await exited).toEqual([130, null])
    expect([leftProcesses(), leftFiles()]).toEqual([[], []])
  })

  test('a port that is taken is said to be, and nothing is left', async () => {
    const { demo, url } = await startDemo('--replicas', '1')
    const { code, stdout, stderr } = await cli.run(['demo', '--port', new URL(url).port], { TMPDIR: temporary })
    expect([code, stdout]).toEqual([1, ''])
    expect(stderr).toMatch(/port \d+ of 127.0.0.1 is already in use .* choose another port with --port/)
    demo.kill('SIGINT')
    await once(demo, 'exit')
    expect([leftProcesses(), leftFiles()]).toEqual([[], []])
  })
})

describe('--once', { timeout: ONCE_TIMEOUT_MS }, () => {
  test('prints one JSON object, whose numbers prove the guarantee', async () => {
    const { code, stdout, stderr } = await cli.run(['demo', '--once', '--json', '--rounds', '2', '--lag', '1500'], {
      TMPDIR: temporary,
    })
    expect([code, stderr]).toEqual([0, ''])
    const { policies, ...rest } = JSON.parse(stdout)
    expect(rest).toEqual({ replicas: 2, lagMs: 1500, preset: 'fastest' })
    const [any, primary, tidemark, commitWait, latest] = policies
    expect(policies.map(({ name }: Score) => name)).toEqual(['any replica', 'primary', 'tidemark', 'commit wait', 'latest'])
    expect(any.violations).toBeGreaterThan(0)
    expect([primary, tidemark, commitWait, latest].map(({ violations }) => violations)).toEqual([0, 0, 0, 0])
    expect([any.primaryReads, primary.replicaReads]).toEqual([0, 0])
    expect([tidemark.primaryReads > 0, tidemark.replicaReads > 0]).toEqual([true, true])
    for (const { writes, reads, primaryReads, replicaReads, cacheReads, p50Ms, p99Ms, ...others } of policies) {
      // Each of the eight authors skips the second round if the first has used up the policy's time.
      expect(writes).toBeGreaterThanOrEqual(8)
      expect(writes).toBeLessThanOrEqual(16)
      expect([primaryReads + replicaReads, cacheReads]).toEqual([reads, 0])
      expect(others).toMatchObject({ lostWritesReported: 0, failedRequests: 0 })
      expect([p50Ms > 0, p99Ms >= p50Ms, others.writeP50Ms > 0]).toEqual([true, true, true])
    }
    expect([leftProcesses(), leftFiles()]).toEqual([[], []])
  })

  test('uses the given preset, and names it', async () => {
    const args = ['demo', '--once', '--json', '--rounds', '2', '--lag', '3000', '--preset', 'write-through-cache']
    const { code, stdout, stderr } = await cli.run(args, { TMPDIR: temporary })
    expect([code, stderr]).toEqual([0, ''])
    const { preset, policies } = JSON.parse(stdout)
    expect(preset).toBe('write-through-cache')
    expect(policies.map(({ cacheReads }: { cacheReads: number }) => cacheReads > 0)).toEqual([false, false, true, false, false])
    expect(policies[2].violations).toBe(0)
  })

  function score(name: PolicyName, violations: number, followersOnPrimary = 0): Score {
    const failures = { lostWritesReported: 0, failedRequests: 0 }
    const counts = {
      writes: 10,
      reads: 100,
      ownReads: 50,
      primaryReads: 20,
      localReads: 100,
      localFollowerReads: 50,
      ...failures,
      p50Ms: 1,
      p99Ms: 2,
      writeP50Ms: 3,
    }
    const followerReadsByNode = { primary: followersOnPrimary, 'replica-1': 50 - followersOnPrimary }
    return { name, violations, ...counts, readsByNode: { primary: 20, 'replica-1': 80 }, followerReadsByNode }
  }
  const verdict = (any: Score, tidemark: Score, commitWait = score('commit wait', 0, 9), latest = score('latest', 0, 9)) =>
    evaluate([any, score('primary', 0), tidemark, commitWait, latest], 'primary').kind

  test('proves nothing when nothing was missed, and fails when Tidemark missed something or the primary served followers', () => {
    expect(verdict(score('any replica', 7), score('tidemark', 0))).toBe('proved')
    expect(verdict(score('any replica', 0), score('tidemark', 0))).toBe('inconclusive')
    expect(verdict(score('any replica', 7), score('tidemark', 1))).toBe('failed')
    expect(verdict(score('any replica', 0), score('tidemark', 1))).toBe('failed')
    expect(verdict(score('any replica', 7), score('tidemark', 0, 1))).toBe('failed')
    expect(verdict(score('any replica', 7), score('tidemark', 0), score('commit wait', 1))).toBe('failed')
    expect(verdict(score('any replica', 7), score('tidemark', 0), undefined, score('latest', 1))).toBe('failed')
    // A quorum reads from the freshest server, which may be the primary.
    const scores = [
      score('any replica', 7),
      score('primary', 0),
      score('tidemark', 0, 1),
      score('commit wait', 0),
      score('latest', 0),
    ]
    expect(evaluate(scores, 'primary', 'quorum').kind).toBe('proved')
  })
})
