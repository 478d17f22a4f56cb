/** Runs the README's program with each pattern's diff in docs/advanced/strategies.md, and the servers that open the other guides. */
import { execFile, spawn } from 'node:child_process'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { CookieJar } from 'tough-cookie'
import { afterAll, beforeAll, beforeEach, expect, onTestFinished, test } from 'vitest'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { freePort } from '../../src/testing/network/free-port.ts'
import { SECRET } from '../support/database.ts'
import { CompiledBlocks, PROJECT } from './compiled-blocks.ts'

const README = readFileSync(join(PROJECT, 'README.md'), 'utf8')
const SESSIONS = readFileSync(join(PROJECT, 'docs/sessions.md'), 'utf8')
const STRATEGIES = readFileSync(join(PROJECT, 'docs/advanced/strategies.md'), 'utf8')
const PHOTO = { author: 'ada', caption: 'low tide' }

/** Longer than the default timeout of a write policy. */
const LAG_MS = 1_200

let cluster: Cluster

beforeAll(async () => {
  cluster = await startCluster({ replicas: 2 })
  await cluster.query('primary', 'create table photos (author text, caption text)')
  await cluster.query('primary', 'create table visits (seen_at timestamptz); create table orders (id int, paid boolean)')
})
afterAll(() => cluster?.close())

beforeEach(async () => {
  await cluster.lag('replica-1', 0)
  for (const replica of cluster.replicas) await cluster.resume(replica)
  await cluster.query('primary', 'delete from photos')
  await cluster.caughtUp()
})

function programOf(page: string): string {
  return /```js no-run\n(.*?)```/s.exec(readFileSync(join(PROJECT, page), 'utf8'))![1]!
}

/** Applies the first diff under a page's heading. */
function withDiff(original: string, page: string, heading: string): string {
  const section = page.split('\n## ').find(each => each.startsWith(heading))!
  const diff = /```diff\n(.*?)```/s.exec(section)![1]!

  let program = original
  for (const hunk of diff.split('@@\n')) {
    const before = hunk.replaceAll(/^\+.*\n|^./gm, '')
    const after = hunk.replaceAll(/^-.*\n|^./gm, '')
    expect(program).toContain(before)
    program = program.replace(before, after)
  }
  return program
}

const programWithTokens = () => withDiff(programOf('README.md'), SESSIONS, 'Set it up')
const programWith = (pattern: string) => withDiff(programWithTokens(), STRATEGIES, pattern)

/** Starts a program, and opens its first page in a client with a cookie jar. */
async function start(program: string, { replicas = ['replica-1'], firstPage = '/' } = {}) {
  const env = {
    PORT: String(await freePort()),
    PRIMARY_URL: cluster.url('primary'),
    REPLICA_URL: replicas.map(name => cluster.url(name)).join(),
    TIDEMARK_SECRET: SECRET,
  }
  const child = spawn(process.execPath, ['--input-type=module', '--eval', program], { cwd: PROJECT, env, stdio: 'ignore' })
  onTestFinished(() => void child.kill())

  const url = `http://127.0.0.1:${env.PORT}${firstPage}`
  const jar = new CookieJar()
  async function send(method: string, path = firstPage): Promise<Response> {
    const headers = { cookie: await jar.getCookieString(url) }
    const response = await fetch(new URL(path, url), { method, redirect: 'manual', headers })
    for (const cookie of response.headers.getSetCookie()) await jar.setCookie(cookie, url)
    return response
  }

  const photos = async () => (await send('GET')).json()
  await expect.poll(photos).toEqual([])
  return { url, send, photos, post: async () => (await send('POST')).status }
}

const COMMANDS = /```sh\n(# Start a primary.*?)```/s.exec(README)![1]!

/** Runs a trial as in production, and resolves to the last three pages that it has printed. */
async function runTrial(program: string, commands: string): Promise<unknown[]> {
  mkdirSync(join(PROJECT, '.tmp'), { recursive: true })
  const cwd = mkdtempSync(join(PROJECT, '.tmp', 'trial-'))
  onTestFinished(() => rmSync(cwd, { recursive: true }))
  symlinkSync(join(PROJECT, 'examples'), join(cwd, 'examples'))
  writeFileSync(join(cwd, 'app.mjs'), program)

  const ports: Record<string, string> = { 3000: String(await freePort()), 3001: String(await freePort()) }
  const script = `trap 'kill $(jobs -p) || true' ERR\n${commands.replaceAll(/\b300[01]\b/g, port => ports[port]!)}`
  const env = { ...process.env, NODE_ENV: 'production', PORT: ports[3000] }
  const { stdout } = await promisify(execFile)('bash', ['-ec', script], { cwd, env })

  const pages = stdout.match(/\[.*?\]/g)!
  return pages.slice(-3).map(page => JSON.parse(page))
}

// Whether a page of these trials lacks its photo depends on timing. The tests with a paused replica show that.
test("the README's commands run as one block", async () => {
  const both = [1, 2].map(id => ({ id, ...PHOTO }))

  expect(await runTrial(programOf('README.md'), COMMANDS)).toEqual([expect.any(Array), both, both])
})

test("the README's commands run with the patterns' requests", async () => {
  const requests = /```sh\n(.*?)```/s.exec(STRATEGIES)![1]!
  const commands = COMMANDS.replace(/^curl.*\n.*\n.*\n/m, requests)

  expect(await runTrial(programWithTokens(), commands)).toEqual([[], [{ id: 1, ...PHOTO }], expect.any(Array)])
})

test('without Tidemark, the author misses a photo', async () => {
  const { post, photos } = await start(readFileSync(join(PROJECT, 'examples/two-plain-pools.mjs'), 'utf8'))
  await cluster.pause('replica-1')

  expect(await post()).toBe(303)
  expect(await photos()).toEqual([])
})

test('with tokens, the author sees a photo while the replica serves a visitor', async () => {
  const { post, photos, url } = await start(programWithTokens())
  await cluster.pause('replica-1')

  expect(await post()).toBe(303)
  await expect.poll(() => visit(url)).toEqual([])
  expect(await photos()).toEqual([PHOTO])
})

test('with each pattern, the program is strict TypeScript', async () => {
  const blocks = ['Sticky reads', 'Quorums', 'Session cache', 'Write policies'].map(
    (pattern, index) => ({ document: 'strategies.md', kind: 'no-run', line: index + 1, code: programWith(pattern) }) as const,
  )
  const compiled = await CompiledBlocks.compile(blocks)
  onTestFinished(() => compiled.remove())

  expect(blocks.flatMap(block => compiled.errors(block))).toEqual([])
})

test('Sticky reads: the author sees a photo that the replica lacks', async () => {
  const { post, photos } = await start(programWith('Sticky reads'))
  await cluster.pause('replica-1')

  expect(await post()).toBe(303)
  expect(await photos()).toEqual([PHOTO])
})

test('Quorums: everybody sees a write on three servers, and a write fails without a majority', async () => {
  const { post, url } = await start(programWith('Quorums'), { replicas: [...cluster.replicas] })
  await cluster.pause('replica-1')

  // As the manual says, a write also fails while a busy machine delays the majority for over a second.
  await expect.poll(post).toBe(303)
  expect(await (await fetch(url)).json()).toContainEqual(PHOTO)

  await cluster.pause('replica-2')
  expect(await post()).toBe(500)
})

test("Quorums: everybody sees a write on the README's two servers, at the lag that the page names", async () => {
  const { post, url } = await start(programWith('Quorums'))
  await cluster.lag('replica-1', Number(/cluster\.mjs (\d+)/.exec(STRATEGIES)![1]))

  await expect.poll(post).toBe(303)
  expect(await (await fetch(url)).json()).toContainEqual(PHOTO)
})

test('Session cache: the next page comes from memory', async () => {
  expect(/curl .*/.exec(STRATEGIES)![0], "the trial's first request keeps its cookies too").toContain('-c jar')
  await cluster.query('primary', 'alter table photos add id serial')
  onTestFinished(async () => void (await cluster.query('primary', 'alter table photos drop id')))
  await cluster.caughtUp()
  const { send } = await start(programWith('Session cache'))
  await cluster.pause('replica-1')

  const { headers } = await send('POST')
  const page = await send('GET', headers.get('location')!)
  expect([page.headers.get('Tidemark-Freshness'), await page.json()]).toEqual(['cached', [{ ...PHOTO, id: 1 }]])
})

test('Write policies: the lagging replica has the photo when the POST returns', async () => {
  const { post } = await start(programWith('Write policies'))
  await cluster.lag('replica-1', LAG_MS)

  expect(await post()).toBe(303)
  expect(await cluster.query('replica-1', 'select * from photos')).toEqual([PHOTO])
})

/** Saves a photo that only a read on the primary shows. */
async function hidePhotoFromReplica(): Promise<void> {
  await cluster.pause('replica-1')
  await cluster.query('primary', "insert into photos values ('ada', 'low tide')")
}

/** The page, as a visitor without a token gets it. */
const visit = async (url: string) => (await fetch(url)).json()

test('Frameworks: only the author sees a photo that the replica lacks', async () => {
  const { post, photos, url } = await start(programOf('docs/recipes/http.md'))
  await cluster.pause('replica-1')

  expect(await post()).toBe(303)
  await expect.poll(() => visit(url)).toEqual([])
  expect(await photos()).toEqual([PHOTO])
})

test('Transactions: the replica serves a read-only one, unless it lacks a commit', async () => {
  const page = programOf('docs/recipes/pool.md')
    .replace('SELECT *', 'SELECT *, pg_is_in_recovery() AS replica')
    .replace("'SELECT", "'/* tidemark: replica */ SELECT")
  const { url } = await start(page)

  await cluster.query('primary', "insert into photos values ('ada', 'low tide')")
  await expect.poll(() => visit(url)).toEqual([{ ...PHOTO, replica: true }])

  await hidePhotoFromReplica()
  expect(await visit(url)).toEqual(Array(2).fill({ ...PHOTO, replica: false }))
})

test('Writes that nobody reads back: the replica serves the read after one', async () => {
  const { url } = await start(programOf('docs/advanced/unread-writes.md'))
  await hidePhotoFromReplica()

  await expect.poll(() => visit(url)).toEqual([])
  expect(await cluster.query('primary', 'select * from visits')).not.toEqual([])
})

test('Webhooks: the buyer sees a payment that the replica lacks', async () => {
  const withControl = programOf('docs/recipes/jobs.md').replace("'/checkout/return/:id'", "[$&, '/without-latest/:id']")
  const { url } = await start(withControl, { firstPage: '/checkout/return/1' })
  await cluster.pause('replica-1')
  await cluster.query('primary', 'insert into orders values (1, false)')

  expect((await fetch(new URL('/webhooks/paid/1', url), { method: 'POST' })).status).toBe(204)
  await expect.poll(() => visit(new URL('/without-latest/1', url).href)).toEqual([])
  expect(await visit(url)).toEqual([{ paid: true }])
})

test('Degraded pages: without primary() and stale(), the author gets a 503', async () => {
  const { post, send } = await start(programOf('docs/advanced/degraded-pages.md').replaceAll(/^ +(primary|stale)\(.*/gm, ''))
  await cluster.pause('replica-1')

  expect(await post()).toBe(303)
  await expect.poll(() => send('GET').then(page => [page.status, page.headers.has('Retry-After')])).toEqual([503, true])
})

test('Observability: the metrics count a read', async () => {
  const { url } = await start(programOf('docs/operation/observability.md'))

  expect(await (await fetch(new URL('/metrics', url))).text()).toMatch(/^tidemark_reads_total\{.*\} [1-9]/m)
})
