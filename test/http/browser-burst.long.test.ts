/** Chromium sends hundreds of writes at once, through nginx, to several processes. The replica is paused. */
import { type ChildProcess, spawn } from 'node:child_process'
import { join } from 'node:path'
import type { Browser, Page } from 'playwright-core'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { chromiumMissing, launch } from '../dashboard/served-dashboard.ts'
import { nginxMissing, startNginx } from '../support/nginx.ts'

const PROCESSES = 4
const WRITES = 300
const missing = chromiumMissing ?? nginxMissing

describe.skipIf(missing !== undefined)(`a browser behind nginx ${missing ?? ''}`, { timeout: 300_000 }, () => {
  const children: ChildProcess[] = []
  let cluster: Cluster
  let nginx: Awaited<ReturnType<typeof startNginx>>
  let browser: Browser

  function startProcess(): Promise<number> {
    const env = { PRIMARY: cluster.url('primary'), REPLICA: cluster.url('replica-1') }
    const child = spawn(process.execPath, [join(import.meta.dirname, 'apps', 'fleet-process.mjs')], { env })
    children.push(child)

    let log = ''
    child.stderr.on('data', chunk => (log += chunk))
    return new Promise((resolve, reject) => {
      child.stdout.on('data', line => Number(line) > 0 && resolve(Number(line)))
      child.on('close', () => reject(new Error(`the application has ended:\n${log}`)))
    })
  }

  beforeAll(async () => {
    cluster = await startCluster({ replicas: 1 })
    await cluster.query('primary', 'create table notes (author text)')
    await cluster.caughtUp()
    nginx = await startNginx(await Promise.all(Array.from({ length: PROCESSES }, () => startProcess())))
    browser = await launch()
    await cluster.pause('replica-1')
  }, 300_000)

  afterAll(async () => {
    for (const child of children) child.kill('SIGKILL')
    await Promise.all([browser?.close(), nginx?.close(), cluster?.close()])
  })

  async function load(page: Page, path: string): Promise<string | number | undefined> {
    const response = await page.goto(nginx.origin + path, { timeout: 0 })
    return response?.ok() ? response.text() : response?.status()
  }

  /** Resolves to the number of writes that were acknowledged. */
  function writeAtOnce(page: Page, url: string): Promise<number> {
    return page.evaluate(
      async ({ url, length }) => {
        const responses = await Promise.all(Array.from({ length }, () => fetch(url, { method: 'POST' })))
        return responses.filter(response => response.ok).length
      },
      { url, length: WRITES },
    )
  }

  /** The control: the replica serves a visitor without cookies, and lacks the writes. */
  async function expectStaleReplica(path: string): Promise<void> {
    await expect.poll(async () => (await fetch(nginx.origin + path)).text()).toBe('nobody sees 0')
  }

  test('after 300 parallel writes the user is still logged in, and sees them all', async () => {
    const page = await browser.newPage()
    await load(page, '/login/ann')
    expect(await writeAtOnce(page, '/notes')).toBe(WRITES)
    console.log(`${(await page.context().cookies()).length} cookies after ${WRITES} writes to ${PROCESSES} processes`)

    await expectStaleReplica('/notes/ann')
    for (let i = 0; i < 2 * PROCESSES; i++) expect(await load(page, '/notes/ann')).toBe(`ann sees ${WRITES}`)
  })

  test('where no process notices the burst, the browser keeps its login and recovers by itself', async () => {
    const page = await browser.newPage()
    await load(page, '/login/bob')
    const written = await writeAtOnce(page, '/notes?isolated')
    const cookieCount = async () => (await page.context().cookies()).length
    console.log(`${await cookieCount()} cookies after ${written} writes that no process counted`)
    expect(written).toBeGreaterThan(50)

    await expect.poll(cookieCount, { timeout: 200_000, interval: 1_000 }).toBeLessThanOrEqual(4)
    await expectStaleReplica('/notes/bob')
    for (let i = 0; i < PROCESSES; i++) expect(await load(page, '/notes/bob')).toBe(`bob sees ${written}`)
  })
})
