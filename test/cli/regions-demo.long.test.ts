/** The demo of three regions: without a person, and its page in a real browser. */
import type { ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import type { Browser, BrowserContextOptions, Page } from 'playwright-core'
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest'
import type { Score } from '../../src/cli/demo/policies/scoreboard.ts'
import { evaluateJourneys } from '../../src/cli/demo/regions/journey.ts'
import type { PolicyName } from '../../src/cli/demo/regions/region-policies.ts'
import { chromiumMissing, launch } from '../dashboard/served-dashboard.ts'
import { CompiledCli } from './compiled-cli.ts'
import { openDemo } from './open-demo.ts'

/** Three regions start, and a busy machine takes its time. */
const TIMEOUT_MS = 120_000

let cli: CompiledCli

beforeAll(async () => {
  cli = await CompiledCli.compile()
})

afterAll(() => cli?.remove())

describe('--regions --once', () => {
  test('prints one JSON object, whose numbers prove the guarantee', { timeout: TIMEOUT_MS }, async () => {
    const { code, stdout } = await cli.run(['demo', '--regions', '--once', '--json', '--rounds', '3'])
    const { regions, policies } = JSON.parse(stdout)
    expect(regions).toEqual(['eu', 'us', 'ap'])
    const [nearest, home, tidemark] = policies
    expect([nearest.name, home.name, tidemark.name]).toEqual(['nearest-replica', 'home-region', 'tidemark'])
    expect([nearest.violations > 0, home.violations, tidemark.violations]).toEqual([true, 0, 0])
    expect([nearest.localReads, home.localReads < home.reads]).toEqual([nearest.reads, true])
    for (const { reads, localReads, p50Ms, p99Ms } of policies) {
      expect([reads >= localReads, localReads > 0, p50Ms > 0, p99Ms >= p50Ms]).toEqual([true, true, true, true])
    }
    expect(code).toBe(0)
  })

  const score = (name: PolicyName, violations: number, localFollowerReads = 50): Score<PolicyName> => ({
    ...{ name, violations, localFollowerReads, writes: 10, reads: 100, ownReads: 50, localReads: 90 },
    ...{ readsByNode: {}, followerReadsByNode: {}, primaryReads: 0, lostWritesReported: 0, failedRequests: 0 },
    ...{ p50Ms: 1, p99Ms: 2 },
  })
  test.each([
    ['proved', 7, 0, 50],
    ['inconclusive', 0, 0, 50],
    ['failed', 7, 1, 50],
    ['failed', 7, 0, 49],
  ])(
    '%s: the nearest replica missed %i, Tidemark %i, and %i of 50 followers were served near them',
    (kind, missed, own, local) => {
      const scores = [score('nearest-replica', missed), score('home-region', 0), score('tidemark', own, local)]
      expect(evaluateJourneys(scores).kind).toBe(kind)
    },
  )

  test.each(['--lag', '--replicas', '--preset'])('%s has no meaning with --regions', async option => {
    const { code, stderr } = await cli.run(['demo', '--regions', option, '1'])
    expect([code, stderr]).toEqual([2, expect.stringContaining(`${option} cannot be used with --regions`)])
  })
})

const title = chromiumMissing === undefined ? '' : ` (${chromiumMissing})`

describe.skipIf(chromiumMissing !== undefined)(`the page in Chromium${title}`, { timeout: TIMEOUT_MS }, () => {
  let browser: Browser
  let demo: ChildProcess
  let url: string
  let page: Page
  let wrong: string[]
  let origins: Set<string>

  beforeAll(async () => {
    browser = await launch()
    const opened = await openDemo(cli, ['--regions'])
    demo = opened.demo
    url = opened.url
  }, TIMEOUT_MS)
  afterAll(async () => {
    await browser?.close()
    demo?.kill('SIGINT')
    if (demo !== undefined) expect(await once(demo, 'exit')).toEqual([0, null])
  })
  afterEach(() => page?.context().close())

  async function open(options: BrowserContextOptions = {}): Promise<void> {
    page = await (await browser.newContext(options)).newPage()
    wrong = []
    origins = new Set()
    page.on('console', message => message.type() === 'error' && wrong.push(`${message.location().url}: ${message.text()}`))
    page.on('pageerror', error => wrong.push(String(error)))
    page.on('request', request => origins.add(new URL(request.url()).origin))
    await page.goto(url)
    await page.getByLabel('She posts and travels by herself').uncheck()
  }
  const verdict = (policy: PolicyName) => page.locator(`[data-policy=${policy}] .verdict`)
  const feed = (region: string) => page.locator(`.followers [data-region=${region}] .tiles`)

  test('without a mouse: a photo is there when its author arrives, and followers see it in all regions', async () => {
    await open()
    await page.getByLabel('Frankfurt', { exact: true }).focus()
    await page.keyboard.press('ArrowRight')
    expect(await page.getByLabel('Virginia', { exact: true }).isChecked()).toBe(true)
    await page.keyboard.press('Tab')
    await page.getByLabel('Caption').focus()
    await page.keyboard.insertText('Seals')
    await page.keyboard.press('Enter')
    await verdict('tidemark').filter({ hasText: 'Your photo is here' }).waitFor()
    expect(await page.getByLabel('Frankfurt', { exact: true }).isChecked()).toBe(true)
    for (const region of ['eu', 'us', 'ap']) await feed(region).filter({ hasText: 'Seals' }).waitFor()

    await page.getByLabel('Caption').fill('Two seals ')
    await page.keyboard.press('Tab')
    await page.keyboard.press('Tab')
    await page.keyboard.press('Enter')
    for (const region of ['eu', 'us', 'ap']) await feed(region).filter({ hasText: 'Two seals' }).waitFor()
    await page.locator('[data-region=ap]').getByText('A follower saw her newest photo').waitFor()
    expect([...origins]).toEqual([url])
    expect(wrong).toEqual([])
  })

  test('while replication to a region is stopped, its lag shows, the traveller keeps her photo, and a dropped edit is reported', async () => {
    await open()
    await page.getByRole('button', { name: 'Stop replication to Singapore' }).click()
    await page.getByRole('status').filter({ hasText: 'Replication to Singapore has stopped' }).waitFor()
    await page.locator('[data-region=ap] .region-lag.late').waitFor()

    await page.getByLabel('Frankfurt', { exact: true }).check()
    await page.getByLabel('Caption').fill('Calm')
    await page.getByRole('button', { name: 'Post and travel' }).click()
    await feed('eu').filter({ hasText: 'Calm' }).waitFor()
    // The first read in a distant region has a time limit for opening its connections.
    const profile = () => page.evaluate(`fetch('/tidemark/me?in=ap').then(response => response.text())`)
    await expect.poll(profile).toMatch(/Your photo is here.*served by <b>(Frankfurt|Virginia)/)
    expect(await feed('ap').innerText()).not.toContain('Calm')

    await page.getByLabel('Caption').fill('Dead calm')
    await page.getByRole('button', { name: 'Edit last caption' }).click()
    await verdict('tidemark').filter({ hasText: 'The caption was not changed: your photo had not arrived' }).waitFor()
    await page.locator('[data-region=ap]').getByText('Her edit was not saved').waitFor()

    await page.getByRole('button', { name: 'Resume replication to Singapore' }).click()
    await feed('ap').filter({ hasText: 'Calm' }).waitFor()
  })

  test("the followers' reads do not count on Tidemark's card", async () => {
    await open()
    for (let post = 0; post < 3; post++) {
      await page.request.post(`${url}/tidemark/photos?in=eu&then=us`, { form: { caption: 'Terns' } })
    }

    await expect
      .poll(async () => {
        const { scores } = await (await fetch(`${url}/state`)).json()
        const { ownP50Ms, ownReads, localReads, localFollowerReads } = scores[2]
        const percent = Math.round((100 * (localReads - localFollowerReads)) / ownReads)

        const card = await page.locator('[data-policy=tidemark]').innerText()
        return [`p50 ${ownP50Ms.toFixed(1)} ms`, `${percent}% local`].filter(text => !card.includes(text))
      })
      .toEqual([])
  })

  test("links to each region's dashboard, which shows the lag from the others", async () => {
    await open()
    const [dashboard] = await Promise.all([
      page.context().waitForEvent('page'),
      page.getByRole('link', { name: 'Virginia' }).click(),
    ])
    for (const region of ['eu', 'ap']) await dashboard.getByText(`replication lag from region ${region}`).waitFor()
  })

  test('an unplugged region keeps its photos, Tidemark says so, and they arrive later', async () => {
    await open()
    await page.getByLabel('Frankfurt', { exact: true }).check()
    await page.getByRole('button', { name: 'Unplug Frankfurt' }).click()
    await page.getByRole('status').filter({ hasText: 'Frankfurt is cut off' }).waitFor()
    await page.getByLabel('Caption').fill('Storm')
    await page.getByRole('button', { name: 'Post and travel' }).click()
    await verdict('tidemark').filter({ hasText: 'Your photo has not arrived here yet, and Tidemark reported it' }).waitFor()
    await feed('eu').filter({ hasText: 'Storm' }).waitFor()
    expect(await feed('us').innerText()).not.toContain('Storm')

    const count = (policy: PolicyName, name: keyof Score) => page.locator(`[data-policy=${policy}] [data-count=${name}]`)
    await expect.poll(() => count('tidemark', 'lostWritesReported').innerText()).toMatch(/^[1-9]\d*\s+answered\s+“not here yet”/)
    expect(await count('tidemark', 'lostWritesReported').getAttribute('data-verdict')).toBe('warn')
    expect(await count('tidemark', 'violations').getAttribute('data-verdict')).toBe('none')
    await expect.poll(() => count('home-region', 'failedRequests').getAttribute('data-verdict')).toBe('bad')

    // Her next photo is there, while the first one is still cut off.
    await page.getByLabel('Caption').fill('Calm')
    await page.getByRole('button', { name: 'Post and travel' }).click()
    await page.locator('[data-policy=tidemark] .tiles').getByText('Calm').waitFor()
    await page.getByLabel('Singapore', { exact: true }).check()
    await expect.poll(() => verdict('tidemark').innerText()).toContain('but not all earlier ones. Not here yet: “Storm”')
    expect(await verdict('tidemark').getAttribute('class')).toBe('verdict lost')
    expect(await count('tidemark', 'violations').getAttribute('data-verdict')).toBe('none')

    await page.getByRole('button', { name: 'Plug in Frankfurt' }).click()
    for (const region of ['us', 'ap']) await feed(region).filter({ hasText: 'Storm' }).waitFor()
  })

  test.each(['light', 'dark'] as const)('nothing sticks out at phone width, %s', async colorScheme => {
    await open({ viewport: { width: 360, height: 740 }, colorScheme })
    expect(await page.evaluate('document.documentElement.scrollWidth - document.documentElement.clientWidth')).toBe(0)
  })
})
