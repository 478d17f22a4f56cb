/** examples/sveltekit as a production build. Its replica stands still, so a read without the token misses the write. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { freePort } from '../../src/testing/network/free-port.ts'
import { SECRET, until } from '../support/database.ts'
import { INSTALL_TIMEOUT_MS, type InstalledExample, installExample } from './install-example.ts'

let example: InstalledExample
let cluster: Cluster

const envOf = () => ({ PRIMARY_URL: cluster.url('primary'), REPLICA_URL: cluster.url('replica-1'), TIDEMARK_SECRET: SECRET })

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1 })
  await cluster.query(
    'primary',
    'create table logins (id text primary key, name text); create table notes (name text, text text)',
  )
  example = await installExample('sveltekit')
  // One build also serves the control, which gives Tidemark no way to set cookies.
  const hooks = join(example.directory, 'src', 'hooks.server.ts')
  const source = await readFile(hooks, 'utf8')
  await writeFile(hooks, source.replace(', cookies.set)', ', process.env.CONTROL ? undefined : cookies.set)'))
  await example.run('vite', ['build'], envOf())
}, INSTALL_TIMEOUT_MS)

afterAll(async () => {
  await example?.remove()
  await cluster?.close()
})

/** Starts the application. Resolves when the replica serves a signed-in user's page. */
async function start(env: Record<string, string> = {}) {
  const port = await freePort()
  const origin = `http://127.0.0.1:${port}`
  const own = { ...example.env, ...envOf(), ...env, HOST: '127.0.0.1', PORT: String(port), ORIGIN: origin }
  const child = spawn(process.execPath, ['build'], { cwd: example.directory, env: own })
  let log = ''
  for (const stream of [child.stdout, child.stderr]) stream.on('data', part => (log += part))
  onTestFinished(async () => {
    if (child.kill('SIGKILL')) await once(child, 'exit')
    await cluster.resume('replica-1')
  })
  await until(() => log.includes('Listening'), 'the application listens', 60_000)
  const first = visitor(origin)
  await first('/sign-in', { name: 'first' })
  await until(async () => (await first('/me')).server === 'replica', 'the replica serves', 60_000)
  return { origin, log: () => log }
}

/** A client that keeps cookies and follows redirects. Resolves to the last answer's status and JSON. */
function visitor(origin: string) {
  const jar = new Map<string, string>()
  return async function visit(path: string, form?: Record<string, string>): Promise<Record<string, unknown>> {
    const headers = { origin, cookie: [...jar.values()].join('; ') }
    const post = form && { method: 'POST', body: new URLSearchParams(form) }
    const response = await fetch(origin + path, { headers, redirect: 'manual', ...post })
    for (const line of response.headers.getSetCookie()) {
      const [name, pair] = [line.split('=')[0]!, line.split(';')[0]!]
      if (line.includes('Max-Age=0')) jar.delete(name)
      else jar.set(name, pair)
    }
    const body = await response.text()
    const location = response.headers.get('location')
    return location === null ? { status: response.status, ...(response.ok && JSON.parse(body)) } : visit(location)
  }
}

test('a user sees the sign-in and the note after a hook or a route has thrown a redirect', async () => {
  const { origin, log } = await start()
  await cluster.pause('replica-1')
  for (const name of ['ada', 'bob', 'cy', 'di', 'ed']) {
    const visit = visitor(origin)
    expect(await visit('/sign-in', { name })).toMatchObject({ status: 200, user: name, server: 'primary' })
    expect(await visit('/notes', { text: `by ${name}` })).toMatchObject({ status: 200, notes: [`by ${name}`] })
  }
  expect(log()).not.toContain('no token')
}, 120_000)

test('control: without `cookies.set` the sign-in ends in 401, and the log says why', async () => {
  const { origin, log } = await start({ CONTROL: '1' })
  await cluster.pause('replica-1')
  expect(await visitor(origin)('/sign-in', { name: 'fay' })).toEqual({ status: 401 })
  await until(() => log().includes('The client has no token for that write'), 'the loss is logged')
}, 120_000)
