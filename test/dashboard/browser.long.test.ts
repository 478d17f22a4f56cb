/** The page in a real browser: what it shows, and that nobody can inject content. */

import type { Browser, BrowserContextOptions, Page } from 'playwright-core'
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { publish } from '../../src/core/events/events.ts'
import { systemClock } from '../../src/core/time/clock.ts'
import type { Tidemark } from '../../src/engines/postgres/index.ts'
import { errorBudget } from '../../src/observe/index.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { CompiledCli } from '../cli/compiled-cli.ts'
import { openWaiting, until } from '../support/database.ts'
import { inside } from '../support/inside.ts'
import { BEYOND_PATIENCE_MS, PATIENCE_MS } from '../support/patience.ts'
import { killPrimary } from '../support/promotion.ts'
import { whilePaused } from '../support/replicas.ts'
import { chromiumMissing, launch, type Served, serve } from './served-dashboard.ts'

const HOSTILE = '<img src=x onerror="document.title=\'owned\'"><script>document.title="owned"</script>'

const title = chromiumMissing === undefined ? '' : ` (${chromiumMissing})`

describe.skipIf(chromiumMissing !== undefined)(`in Chromium${title}`, () => {
  let browser: Browser
  let cli: CompiledCli
  let cluster: Cluster
  let db: Tidemark
  let served: Served
  let page: Page
  let wrong: string[]
  let origins: Set<string>

  beforeAll(async () => {
    ;[browser, cli, cluster] = await Promise.all([launch(), CompiledCli.compile(), startCluster({ replicas: 2 })])
    const url = (node: string) => cluster.url(node)
    db = await openWaiting(cluster, {
      name: HOSTILE,
      nodes: [
        { name: 'primary', url: url('primary'), region: 'eu' },
        { name: HOSTILE, url: url('replica-1'), region: 'eu' },
        { name: 'far', url: url('replica-2'), region: HOSTILE },
      ],
    })
    await db.session().query('CREATE TABLE notes (id int)')
    served = await serve(cli, db)
  })
  afterAll(async () => {
    await browser?.close()
    await served?.stop()
    await db?.close()
    await cluster?.close()
    cli?.remove()
  })
  afterEach(() => page?.context().close())

  /** Opens the page and waits until it is live. Collects all errors of the page. */
  async function open(options: BrowserContextOptions = {}): Promise<void> {
    const context = await browser.newContext({ viewport: { width: 1280, height: 900 }, ...options })
    page = await context.newPage()
    wrong = []
    origins = new Set()
    page.on('console', message => {
      if (message.type() === 'error' || message.type() === 'warning') wrong.push(message.text())
    })
    page.on('pageerror', error => wrong.push(String(error)))
    page.on('request', request => origins.add(new URL(request.url()).origin))
    await page.goto(served.url)
    await page.locator('#connection[data-state=live]').waitFor()
    await page.locator('.node').first().waitFor()
  }
  const text = (selector: string) => page.locator(selector).innerText()
  const overflow = () => page.evaluate<number>('document.documentElement.scrollWidth - document.documentElement.clientWidth')

  test('loads, sends requests only to its own server, and obeys its content security policy', async () => {
    await open()
    expect(await page.locator('.node').count()).toBe(3)
    expect(await page.locator('#topology path').count()).toBe(2)
    expect(await page.locator('#staleness canvas').count()).toBe(1)
    expect(await text('#numbers')).toMatch(/violations\s*not tested/i)
    expect([...origins]).toEqual([new URL(served.url).origin])
    expect(wrong).toEqual([])
  })

  test('shows an error budget and its alerts, if it is given one', async () => {
    await open()
    expect([await page.locator('#budget').isVisible(), await page.locator('#alerts').isVisible()]).toEqual([false, false])
    const budget = errorBudget(db)
    const withBudget = await serve(cli, db, { budget })
    try {
      publish('tidemark:canary', () => ({ db: db.name, path: 'ladder', violated: true, waitedMs: 0 }))
      budget.look()
      await page.goto(withBudget.url)
      await page.locator('#alerts').waitFor()
      expect(await text('#alerts')).toContain('Urgent. violations: the error budget burns')
      expect(await page.locator('#budgets tbody th').allInnerTexts()).toEqual([
        'violations: canary reads that missed their own write',
        'addedLatency: reads that waited over 20 ms for replication',
        expect.stringMatching(/^fallbackShare: reads that/),
      ])
      expect(await page.title()).toMatch(/^⚠/)
      await page.setViewportSize({ width: 320, height: 740 })
      await expect.poll(overflow).toBe(0)
      expect(wrong).toEqual([])
    } finally {
      budget.close()
      await withBudget.stop()
    }
  })

  test('shows why a replica is out of sync, and the writes that skipped it', async () => {
    const waiting = await openWaiting(cluster, { name: 'waiting', guarantee: 'commit-wait' })
    const shown = await serve(cli, waiting)
    onTestFinished(async () => {
      await cluster.resume('replica-2')
      await shown.stop()
      await waiting.close()
    })
    await cluster.pause('replica-2')
    await open()
    await page.goto(shown.url)
    const afterWrite = (selector: string) => () =>
      waiting
        .session()
        .query('INSERT INTO notes VALUES (0)')
        .then(() => text(selector))
    await expect.poll(afterWrite('[data-node=replica-2]')).toContain('out of sync, because it lags')
    await expect.poll(afterWrite('#numbers')).toMatch(/skipped a replica\s+[1-9]/)
    expect(wrong).toEqual([])
  })

  test.each([
    {
      useReplicas: true,
      expected:
        /^Reads on replicas since the database was opened\s+Replicas served 75 % of 100 reads, and .* of the read time\.\s*$/,
    },
    {
      useReplicas: false,
      expected: /switched off.*Dry run: replicas could serve 75% of 100 reads.*25% of the reads.*ran outside a session/s,
    },
  ])('leads with the share of reads on replicas, without SQL (useReplicas: $useReplicas)', async ({ useReplicas, expected }) => {
    await cluster.caughtUp()
    const own = await openWaiting(cluster, { name: 'offload', useReplicas, pollTimeoutMs: 20_000 })
    const shown = await serve(cli, own)
    onTestFinished(() => shown.stop().then(() => own.close()))
    await open({ viewport: { width: 390, height: 844 } })
    await page.goto(shown.url)
    const lead = () => page.locator('main > section:visible').first().innerText()
    await expect.poll(lead, { timeout: 30_000 }).toContain(useReplicas ? 'No reads' : 'too few reads')

    for (let i = 0; i < 75; i++) await own.session().query('SELECT id FROM notes /* tidemark: replica */')
    for (let i = 0; i < 25; i++) await own.pool.query('SELECT id FROM notes')
    await expect.poll(lead, { timeout: 30_000 }).toMatch(expected)
    expect(await lead()).not.toContain('notes')
    expect([await overflow(), wrong]).toEqual([0, []])
  })

  test('says when lag has kept most reads on the primary for minutes, and what helps', async () => {
    let skippedMs = 0
    const clock = { ...systemClock, now: () => systemClock.now() + skippedMs }
    const own = await openWaiting(cluster, { name: 'lagging', guarantee: 'latest', clock, idleAfterMs: 3_600_000 })
    const shown = await serve(cli, own)
    onTestFinished(() => shown.stop().then(() => own.close()))
    await open({ viewport: { width: 390, height: 844 } })
    await page.goto(shown.url)
    const lead = () => page.locator('main > section:visible').first().innerText()

    await whilePaused(cluster, async () => {
      await own.pool.query('CREATE TABLE unreplayed ()')
      await until(async () => {
        for (let i = 0; i < 50; i++) await own.pool.query('SELECT id FROM notes')
        skippedMs += 30_000
        return inside(own).lowOffload() !== undefined
      }, 'the notice')
      await expect.poll(lead).toMatch(/underused: the primary has served \d+%.*no replica had yet.*choose a mode/s)
    })
    expect(await lead()).not.toContain('notes')
    expect([await overflow(), wrong]).toEqual([0, []])
  })

  test('hostile names are shown as text, and run no script', async () => {
    await open()
    expect(await page.locator('.node h3').allInnerTexts()).toContainEqual(expect.stringContaining(HOSTILE))
    expect(await text('#name')).toBe(HOSTILE)
    expect(await page.locator('main img, main script').count()).toBe(0)
    expect(await page.title()).not.toBe('owned')
    expect(wrong).toEqual([])
  })

  test('draws why reads ran on the primary, and gets no SQL', async () => {
    for (let i = 0; i < 3; i++) await db.session().query('SELECT id AS hidden_name FROM notes /* tidemark: primary */')
    await db.pool.query('SELECT 1 AS hidden_name')
    await open()
    await expect.poll(() => text('#reasons tbody')).toMatch(/requested: a hint.*\s+3\s+[\d.]+ %\s+[<>\d. ]+ %/)
    expect(await page.locator('#reasons meter').count()).toBe(2)
    const state = await page.evaluate<string>(
      "new Promise(resolve => new EventSource('events').addEventListener('state', event => resolve(event.data)))",
    )
    expect(state).toContain('requested')
    expect(state).not.toContain('hidden_name')
    expect(wrong).toEqual([])
  })

  test('follows what happens: reads, a rejected token, a warning, a lost write, a paused replica', async () => {
    await open()
    const reads = async () => Number((await text('#rungs tbody')).match(/replica\s+([\d,]+)/)?.[1]?.replace(',', '') ?? 0)
    const before = await reads()
    for (let i = 0; i < 20; i++) await db.session().query('SELECT 1')
    await expect.poll(reads).toBe(before + 20)
    db.session('made up')
    await expect.poll(() => text('#rejected')).toContain('malformed: it is no token')
    publish('tidemark:warning', () => ({ db: db.name, message: HOSTILE }))
    await expect.poll(() => text('#warnings')).toContain(HOSTILE)
    const position = '7725432731323357623/1@29138512'
    publish('tidemark:possibly-lost', () => ({ db: db.name, position, verdict: 'possibly-lost', lineage: undefined }))
    await expect.poll(() => text('#lost')).toContain('0/1BC9E50, timeline 1: possibly-lost')
    publish('tidemark:failover-loss', () => ({ db: db.name, verdict: 'unseen', node: 'near', from: 0, until: 1_000 }))
    await expect.poll(() => text('#lost')).toContain('cannot tell whether commits after its last poll are lost: from 1970-01-01T')
    await cluster.pause('replica-2')
    try {
      await db.session().query('INSERT INTO notes VALUES (1)')
      await page.locator('.node[data-node=far][data-state=behind]').waitFor()
      // The other replica is also behind until it has applied the write.
      await expect.poll(() => page.locator('#topology path[data-state=behind]').count()).toBe(1)
    } finally {
      await cluster.resume('replica-2')
    }
    await page.locator('.node[data-node=far][data-state=ok]').waitFor()
    expect(wrong).toEqual([])
  })

  test("many tabs share one stream, so they leave the browser's six connections to the application", {
    timeout: BEYOND_PATIENCE_MS,
  }, async () => {
    await open({ viewport: { width: 320, height: 200 } })
    const tabs = [page]
    while (tabs.length < 6) {
      const tab = await page.context().newPage()
      await tab.goto(served.url)
      await tab.locator('.node').first().waitFor()
      tabs.push(tab)
    }
    const request = `fetch('icon.svg', { cache: 'no-store', signal: AbortSignal.timeout(${PATIENCE_MS}) })`
    expect(await page.evaluate(`${request}.then(({ status }) => status)`)).toBe(200)

    // The stream outlasts the tab that opened it.
    await page.close()
    publish('tidemark:warning', () => ({ db: db.name, message: 'for the other tabs' }))
    await tabs.at(-1)!.getByText('for the other tabs').waitFor()
  })

  test('works in a browser without shared workers', async () => {
    await open()
    await page.addInitScript('delete globalThis.SharedWorker')
    await page.reload()
    await page.locator('.node').first().waitFor()
    expect(wrong).toEqual([])
  })

  test('reports a lost connection when its server restarts, and then reconnects', async () => {
    await open()
    const { port } = new URL(served.url)
    await served.stop()
    await page.locator('#connection[data-state=lost]').waitFor()
    served = await serve(cli, db, {}, Number(port))
    await page.locator('#connection[data-state=live]').waitFor()
  })

  test('the search by keyboard alone', async () => {
    await open()
    const session = db.session(undefined, { user: 'ada' })
    // Which settles what another device of hers may have written.
    await session.query('SELECT 1')
    await session.query('INSERT INTO notes VALUES (2)')
    await cluster.caughtUp()
    await page.keyboard.press('Tab')
    expect(await page.evaluate<string>('document.activeElement.textContent')).toBe('Skip to content')
    await page.keyboard.press('Enter')
    await page.keyboard.press('Tab')
    await page.keyboard.insertText(session.token())
    await page.keyboard.press('Tab')
    await page.keyboard.insertText('ada')
    await page.keyboard.press('Enter')
    await page.locator('#explanation ol').waitFor()
    expect(await text('#explanation .answer')).toMatch(/would serve it\.$/)
    expect(await text('#explanation')).toContain('It needs a server that has applied')
    expect(wrong).toEqual([])
  })

  test('a link explains its token, which then leaves the address', async () => {
    await open()
    const session = db.session(undefined, { user: 'ada' })
    await session.query('SELECT 1')
    await session.query('INSERT INTO notes VALUES (3)')

    await page.goto(`${served.url}#${new URLSearchParams({ token: session.token(), user: 'ada' })}`)

    await expect.poll(() => text('main > section:first-child')).toContain('It needs a server that has applied')
    expect([page.url(), wrong]).toEqual([served.url, []])
  })

  test('every number says what it counts', async () => {
    await open()
    const meanings = await page.locator('#numbers .meaning').allInnerTexts()
    expect(meanings).toHaveLength(await page.locator('#numbers dt').count())
    expect(meanings).not.toContain('undefined')
  })

  test.each(['light', 'dark'] as const)('at phone width, %s: nothing sticks out, and it can be read', async colorScheme => {
    await open({ viewport: { width: 360, height: 740 }, colorScheme })
    expect(await overflow()).toBe(0)
    const style = (name: string) => page.evaluate<string>(`getComputedStyle(document.body).${name}`)
    const [ink, ground] = [await style('color'), await style('backgroundColor')]
    expect(contrast(ink!, ground!)).toBeGreaterThan(7)
    expect(luminance(ground!) < 0.5).toBe(colorScheme === 'dark')
    expect(wrong).toEqual([])
  })

  test('on a phone, the line to each replica passes beside the other replicas', async () => {
    await open({ viewport: { width: 360, height: 740 } })
    const edges = (selector: string, side: string) =>
      page.evaluate<number[]>(`[...document.querySelectorAll('${selector}')].map(each => each.getBoundingClientRect().${side})`)

    const lineEnds = await edges('#topology path', 'right')
    expect(lineEnds).toHaveLength(2)
    expect(lineEnds.map(Math.round)).toEqual((await edges('.node[data-role=replica]', 'left')).map(Math.round))
  })

  test.each([360, 1280])('at %i pixels, the labels of the time axis do not overlap', async width => {
    await open({ viewport: { width, height: 740 } })
    // Records the labels of a chart's last drawing, because a canvas keeps only pixels.
    await page.evaluate(`{
      const context = document.querySelector('#latency canvas').getContext('2d')
      context.clearRect = () => { window.labels = [] }
      context.fillText = (text, x) => {
        if (String(text).includes(':')) labels.push({ text, x, width: context.measureText(text).width })
      }
      window.labels = []
    }`)
    let labels: { text: string; x: number; width: number }[] = []
    await until(async () => {
      labels = await page.evaluate('labels')
      return labels.length > 0
    }, 'the axis has labels')

    for (const [index, label] of labels.entries()) {
      expect(label.text).toMatch(/^\d\d:\d\d:\d\d$/)
      expect(label.x + label.width).toBeLessThan(labels[index + 1]?.x ?? Number.POSITIVE_INFINITY)
    }
  })

  test('rounds shares to one decimal, but never to none or all', async () => {
    const stats = db.stats()
    let byRung = { replica: 108, primary: 1 }
    const counted = await serve(cli, {
      name: 'shares',
      system: db.system,
      waiting: 0,
      status: () => db.status(),
      explain: (...input) => db.explain(...input),
      stats: () => ({ ...stats, reads: { ...stats.reads, byRung } }),
    })
    onTestFinished(() => counted.stop())
    await open()
    await page.goto(counted.url)
    const shares = () => page.locator('#rungs td:nth-child(3)').allInnerTexts()

    await expect.poll(shares).toEqual(['99.1 %', '0.9 %'])
    byRung = { replica: 100_000, primary: 1 }
    await expect.poll(shares).toEqual(['> 99.9 %', '< 0.1 %'])
  })

  // The last: the cluster is another one afterwards.
  test('after a promotion it shows the new primary, and the problem of a replica that does not follow it', async () => {
    await open()
    const lagLines = () => page.locator('#staleness .u-label').allInnerTexts()
    await expect.poll(() => text('#staleness figcaption')).not.toContain('unknown')
    expect(await lagLines()).toEqual([HOSTILE, 'far'])

    await killPrimary(cluster, { successor: 'replica-1' })
    await cluster.promote('replica-1', { repoint: false })
    const far = page.locator('.node[data-node=far]')
    await far.locator('.problem').waitFor()
    expect(await far.innerText()).toContain('still on timeline 1, while the primary is on 2')
    const shown = page.locator('.node[data-role=primary][data-state=ok]')
    await expect.poll(() => shown.count()).toBe(1)
    expect(await shown.innerText()).toContain(HOSTILE)
    await expect.poll(() => text('#numbers')).toMatch(/failovers\s+1/)
    expect(await lagLines()).toContain(HOSTILE)
    expect(wrong).toEqual([])
  })
})

/** As in WCAG 2. */
function luminance(rgb: string): number {
  const [r, g, b] = rgb.match(/\d+/g)!.map(value => {
    const channel = Number(value) / 255
    return channel <= 0.03928 ? channel / 12.92 : ((channel + 0.055) / 1.055) ** 2.4
  })
  return 0.2126 * r! + 0.7152 * g! + 0.0722 * b!
}

function contrast(a: string, b: string): number {
  const [light, dark] = [luminance(a), luminance(b)].sort((x, y) => y - x)
  return (light! + 0.05) / (dark! + 0.05)
}
