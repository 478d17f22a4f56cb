/** What the demo invites its visitors to break. It runs in this process, so that a test can also freeze a server. */
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { Browser } from '../../src/cli/demo/browser.ts'
import type { DemoState } from '../../src/cli/demo/demo-page.ts'
import { pathOf } from '../../src/cli/demo/policies/policies.ts'
import { POLICY_NAMES, type PolicyName } from '../../src/cli/demo/policies/scoreboard.ts'
import { ReplicasDemo } from '../../src/cli/demo/replicas-demo.ts'
import { engineOption } from '../../src/cli/engine-option.ts'
import type { Cluster } from '../../src/testing/index.ts'
import type { ToolEngine } from '../../src/verify/engines/tool-engine.ts'
import { chromiumMissing, launch } from '../dashboard/served-dashboard.ts'
import { BEYOND_PATIENCE_MS, PATIENCE_MS } from '../support/patience.ts'

const signal = new AbortController().signal
const clusters: Cluster[] = []
let demo: ReplicasDemo

beforeAll(async () => {
  const postgres = engineOption('postgres')
  const engine: ToolEngine = {
    ...postgres,
    async startCluster(options) {
      const cluster = await postgres.startCluster(options)
      clusters.push(cluster)
      return cluster
    },
  }
  const listening = { host: '127.0.0.1', port: 0, signal, onWarning: () => {} }
  demo = await ReplicasDemo.start({ ...listening, engine, replicas: 2, lagMs: 0, preset: 'fastest' })
})

afterAll(() => demo?.close())

const state = async () => (await (await fetch(`${demo.url}/state`)).json()) as DemoState
const visit = (policy: PolicyName) => new Browser(`${demo.url}/${pathOf(policy)}`, signal)
const caughtUp = () => Promise.all(clusters.map(cluster => cluster.caughtUp()))

async function control(path: string, fields: Record<string, string> = {}): Promise<void> {
  await new Browser(demo.url, signal).post(path, fields)
}

async function changeBothReplicas(action: string): Promise<void> {
  for (const node of ['db-2', 'db-3']) await control('/replica', { node, action })
}

test.each([
  ['quorum', 'saved, but not yet on a quorum'],
  ['fence-on-write', 'saved, but not yet on every server'],
])('with %s, a post that no replica has in time is shown as saved, also by the session cache', async (preset, notice) => {
  onTestFinished(() => control('/settings', { preset: 'fastest', lagMs: '0' }))
  await control('/settings', { preset, lagMs: '60000' })
  const author = visit('tidemark')
  await author.get('/me')

  const page = await author.post('/photos', { caption: 'Too slow' })
  expect(page).toContain(notice)
  expect(page).toContain('<span>Too slow</span>')
  expect((await state()).scores[2]).toMatchObject({ writes: 1, failedRequests: 0, violations: 0 })

  await control('/settings', { preset: 'write-through-cache' })
  const cached = await author.post('/photos', { caption: 'From memory' })
  expect(cached).toMatch(/<span>From memory<\/span>.*<span>Too slow<\/span>/s)
})

test('while a replica is frozen, the preset can change, and every mode takes posts', async () => {
  for (const cluster of clusters) await cluster.freeze('replica-1')
  onTestFinished(async () => {
    for (const cluster of clusters) await cluster.thaw('replica-1')
    await control('/settings', { preset: 'fastest' })
  })

  const changing = control('/settings', { preset: 'token-fence' })
  for (const policy of POLICY_NAMES) {
    const body = new URLSearchParams({ caption: 'Ice' })
    const response = await fetch(`${demo.url}/${pathOf(policy)}/photos`, { method: 'POST', body, redirect: 'manual' })
    expect(response.status, policy).toBe(303)
  }

  await changing
  expect(await visit('tidemark').post('/photos', { caption: 'More ice' })).toContain('Your photo is here')
})

test('only the default and commit wait promise a post to the second device', async () => {
  await caughtUp()
  onTestFinished(() => changeBothReplicas('resume'))
  const authors = (['any replica', 'tidemark', 'commit wait', 'latest'] as const).map(visit)
  // The first page names the author. A device's first page as that author sees every commit.
  for (const author of authors) for (const path of ['/me', '/me', '/me?device=second']) await author.get(path)
  await caughtUp()
  await changeBothReplicas('pause')
  await control('/settings', { reset: '1' })
  for (const author of authors) await author.post('/photos', { caption: 'Elsewhere' })

  const [plain, sessions, ...promising] = authors
  for (const author of promising) expect(await author.get('/me?device=second')).toContain('Your photo is here')
  expect(await plain!.get('/me?device=second')).toContain('Your photo is missing!')
  await expect.poll(() => sessions!.get('/me?device=second')).toContain('This device lacks her token')
  expect((await state()).scores[2]).toMatchObject({ violations: 0, secondDeviceMisses: 1 })
})

test('a killed replica serves nothing, and has every photo after its restart', async () => {
  await control('/replica', { node: 'db-2', action: 'kill' })
  expect(await state()).toMatchObject({ down: ['db-2'], ofCommitWait: { down: ['db-2'] } })
  await control('/settings', { lagMs: '0' })
  for (const policy of POLICY_NAMES) expect(await visit(policy).post('/photos', { caption: 'One less' })).not.toContain('db-2')

  await control('/replica', { node: 'db-2', action: 'restart' })
  expect((await state()).down).toEqual([])
  await expect.poll(() => visit('any replica').get('/feed')).toMatch(/<b>db-2<\/b>.*One less/s)
})

// The last tests change the primary.
test('a post that a failover loses is reported with sessions, and never blamed on lag', async () => {
  const [withSessions, byDefault] = [visit('tidemark'), visit('latest')]
  await withSessions.get('/me')
  await caughtUp()
  await changeBothReplicas('pause')
  await control('/replica', { node: 'db-3', action: 'kill' })
  await control('/settings', { reset: '1' })
  for (const author of [withSessions, byDefault]) {
    expect(await author.post('/photos', { caption: 'Doomed' })).toContain('Your photo is here')
  }

  await control('/promote')
  await expect.poll(async () => (await state()).positions['db-2']?.timeline).toMatch(/\/2$/)

  const report = '<strong>Your photo was lost in the failover</strong>, and Tidemark reported it'
  expect(await withSessions.get('/me')).toContain(report)
  expect(await withSessions.get('/me')).toContain(report)
  expect((await state()).scores[2]).toMatchObject({ violations: 0, lostWritesReported: 1 })
  await expect.poll(() => byDefault.get('/me').catch(String)).toContain('Your photo was lost in the failover')
  expect(await state()).toMatchObject({ primary: 'db-2', paused: [] })
})

test.skipIf(chromiumMissing)(
  'the page names every lost photo in each mode without a reload, and counts no missed read',
  { timeout: BEYOND_PATIENCE_MS },
  async () => {
    await expect.poll(async () => (await state()).isFailingOver).toBe(false)
    await control('/replica', { node: 'db-3', action: 'restart' })
    await using browser = await launch()
    const page = await browser.newPage()
    page.setDefaultTimeout(PATIENCE_MS)
    await page.goto(demo.url)
    await page.getByLabel('Auto-post').uncheck()
    const modes = ['latest', 'commit wait', 'tidemark']
    const inSide = (policy: string, part: string) => page.locator(`[data-side="${policy}"] ${part}`)

    async function post(caption: string): Promise<void> {
      await page.getByLabel('Caption').fill(caption)
      await page.keyboard.press('Enter')
      for (const policy of modes) await inSide(policy, '[data-profile] li').getByText(caption).waitFor({ state: 'attached' })
    }

    await post('Kept')
    await caughtUp()
    for (const node of ['db-1', 'db-3']) await control('/replica', { node, action: 'pause' })
    await control('/settings', { reset: '1' })
    await post('First')
    await post('Second')
    await page.getByRole('button', { name: 'Promote a replica' }).click()

    for (const policy of modes) {
      await expect
        .poll(() => inSide(policy, '.tally').textContent())
        .toContain('lost 2 photos that no replica had: “First” and “Second”')
      await expect
        .poll(() => inSide(policy, '[data-profile] .verdict').textContent())
        .toContain('Your photo was lost in the failover')
    }
    await post('Third')
    for (const policy of modes) {
      expect(await inSide(policy, '[data-profile] .verdict.lost').textContent()).toContain(
        'Lost in the failover: “First”, “Second”',
      )
      expect(await inSide(policy, '[data-count=violations]').getAttribute('data-verdict')).toBe('none')
    }
    expect((await state()).scores.slice(2).map(({ violations }) => violations)).toEqual([0, 0, 0])
  },
)

test('both clusters promote the same server, even if another one is ahead in one of them', async () => {
  await expect.poll(async () => (await state()).isFailingOver).toBe(false)
  for (const node of ['db-1', 'db-2', 'db-3']) await control('/replica', { node, action: 'resume' })
  await caughtUp()
  for (const [index, cluster] of clusters.entries()) {
    await cluster.pauseReceiver(cluster.replicas[index]!)
    await cluster.query(cluster.primary, 'create table ahead ()')
    await expect
      .poll(() => cluster.query(cluster.replicas[1 - index]!, "select from pg_class where relname = 'ahead'"))
      .toHaveLength(1)
  }

  await control('/promote')
  await expect.poll(async () => (await state()).isFailingOver).toBe(false)
  const { primary, down, ofCommitWait } = await state()
  expect([ofCommitWait.primary, down, ofCommitWait.down]).toEqual([primary, [], []])
  for (const cluster of clusters) for (const node of cluster.replicas) await cluster.resumeReceiver(node)
  await caughtUp()
})
