/** `examples/photos` in Chromium. Each test starts on the page of a photo that the paused replica lacks. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import type { Browser, Page } from 'playwright-core'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { createApp } from '../../examples/photos/app.ts'
import { SETUP } from '../../examples/photos/schema.ts'
import { fastest, sessionCache } from '../../src/index.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { chromiumMissing, launch } from '../dashboard/served-dashboard.ts'
import { configOf, NEVER_STUCK } from '../support/database.ts'
import { PATIENCE_MS } from '../support/patience.ts'

const REPLICA = 'replica-1'

describe.skipIf(chromiumMissing)('the photo app', () => {
  let cluster: Cluster
  let app: Awaited<ReturnType<typeof createApp>>
  let browser: Browser
  let page: Page
  let caption: string
  let photos = 0

  const open = async (path: string) => (await page.goto(app.url + path))!
  const shownText = () => page.locator('main').innerText()

  beforeAll(async () => {
    cluster = await startCluster({ replicas: 1 })
    await cluster.query('primary', SETUP)
    await cluster.caughtUp()

    // On a busy machine, neither the cached photo nor the paused replica may become too old.
    const ladder = [sessionCache({ ttlMs: 600_000 }), fastest({ maxLagMs: 600_000 })]
    app = await createApp(configOf(cluster, { ...NEVER_STUCK, ladder, waitForCatalog: true }), cluster.url(REPLICA))
    browser = await launch()
    page = await browser.newPage()
    page.setDefaultTimeout(PATIENCE_MS)
  })

  afterAll(async () => {
    await browser?.close()
    await app?.close()
    await cluster?.close()
  })

  beforeEach(async () => {
    caption = `<b>Gulls</b> ${++photos}`
    await page.context().clearCookies()
    await open('/albums/harbour')
    await page.getByLabel('Caption').fill(caption)
    await cluster.caughtUp()
    await cluster.pause(REPLICA)

    await page.getByRole('button', { name: 'Add photo' }).click()
    await page.waitForURL(/harbour\/\d+$/)
  })

  afterEach(() => cluster.resume(REPLICA))

  test('the saved photo has a mark until the replica has it', async () => {
    expect(await shownText()).toContain(caption)
    await page.waitForResponse(response => response.headers()['tidemark-freshness'] === 'cached')
    expect(await shownText()).toContain('Syncing')

    await cluster.resume(REPLICA)
    await expect.poll(shownText).not.toContain('Syncing')
  })

  test('its album is not ready, and recovers without a click', async () => {
    const response = await open('/albums/harbour')
    expect([response.status(), response.headers()['retry-after']]).toEqual([503, '1'])

    await cluster.resume(REPLICA)
    await page.getByText(caption).waitFor()
  })

  test('another album does not wait for it', async () => {
    expect((await open('/albums/dunes')).status()).toBe(200)
  })

  test('the feed lacks it, and is not marked as stale', async () => {
    const response = await open('/')

    expect(await shownText()).toContain('Low tide')
    expect(await shownText()).not.toContain(caption)
    expect(response.headers()).not.toHaveProperty('tidemark-freshness')
  })

  test('the notifier finds it on the replica when it is shared', async () => {
    const sharing = page.getByRole('button', { name: 'Share' }).click()
    await expect.poll(() => cluster.query('primary', 'SELECT id FROM album_photos WHERE shared')).toHaveLength(1)
    await cluster.resume(REPLICA)
    await sharing

    expect(await page.getByRole('listitem').innerText()).toBe(`Shared with you: ${caption}`)

    await page.goBack()
    await page.getByRole('button', { name: 'Share' }).click()
    await page.waitForURL(/notifications$/)
    expect(await page.getByRole('listitem').count()).toBe(1)
  })

  test("another visitor does not get it from its author's cache", async () => {
    // This visitor has cookies but no tab: its first page is not ready, and a tab would reload it during the next visit.
    const other = await browser.newContext()
    onTestFinished(() => other.close())
    // A visitor's first page needs every commit, and so bypasses the cache.
    await other.request.get(`${app.url}/albums/dunes`)
    await page.reload()
    expect(await shownText()).toContain('Syncing')

    const response = await other.request.get(page.url())
    expect(response.status()).toBe(200)
    expect(response.headers()['tidemark-freshness']).not.toBe('cached')
  })

  test('a double click submits the form once', async () => {
    await open('/albums/dunes')
    await page.getByLabel('Caption').fill('Twice')
    // Counts the submissions, and keeps the page, as while the first response is pending.
    await page.evaluate(`{
      window.submissions = 0
      addEventListener('submit', event => {
        event.preventDefault()
        submissions++
      })
    }`)

    await page.getByRole('button', { name: 'Add photo' }).dblclick()
    expect(await page.evaluate('submissions')).toBe(1)
  })

  test.each(['/nowhere', '/albums/nowhere', '/albums/dunes/999'])('%s gets a page that leads back', async path => {
    expect((await open(path)).status()).toBe(404)
    expect(await shownText()).toContain('Not found')
    expect(await page.getByRole('link', { name: 'Feed' }).count()).toBe(1)
  })

  test('a malformed address or caption gets a page without a stack or SQL', async () => {
    const withNull = { form: { caption: 'a\0b' } }
    for (const response of [
      await page.request.get(`${app.url}/albums/100%`),
      await page.request.post(`${app.url}/albums/dunes`, withNull),
    ]) {
      expect(response.status()).toBe(400)
      expect(await response.text()).toContain('<h1>Bad request</h1>')
    }
  })

  test('a photo that does not exist cannot be shared', async () => {
    await cluster.resume(REPLICA)
    const response = await page.request.post(new URL('/albums/harbour/999/share', page.url()).href)
    expect(response.status()).toBe(404)
  })
})

test('npm run photos starts the app with its own cluster', async () => {
  const env = { ...process.env, PORT: '0', npm_config_offline: 'true' }
  const npm = spawn('npm', ['run', '--silent', 'photos'], { env, detached: true, stdio: ['ignore', 'pipe', 'inherit'] })
  onTestFinished(async () => {
    process.kill(-npm.pid!, 'SIGINT')
    await once(npm, 'close')
  })

  const [line] = await once(createInterface(npm.stdout), 'line')
  expect((await fetch(/http\S+/.exec(line)![0])).status).toBe(200)
})
