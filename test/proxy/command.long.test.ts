/** `tidemark proxy` as a process: its settings, its HTTP port, its end, and PgBouncer in front of it. */

import { spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { get } from 'node:http'
import { connect } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import pg from 'pg'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { runCommandLine } from '../../src/cli/command-line.ts'
import { serveHttp } from '../../src/cli/proxy/http-port.ts'
import { Terminal } from '../../src/cli/terminal.ts'
import { openProxy } from '../../src/proxy/open-proxy.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { createWorkspace } from '../../src/testing/workspace.ts'
import { CompiledCli } from '../cli/compiled-cli.ts'
import { portOf, withPort } from '../support/database.ts'
import { pgBouncerMissing, startPgBouncer } from '../support/pgbouncer.ts'

let cli: CompiledCli
let cluster: Cluster
let workspace: Awaited<ReturnType<typeof createWorkspace>>

beforeAll(async () => {
  cli = await CompiledCli.compile()
  workspace = await createWorkspace()
  cluster = await startCluster({ replicas: 1 })
  await cluster.query('primary', `create role ann login password 'secret'; create table notes (id int primary key)`)
  await cluster.caughtUp()
}, 180_000)

afterAll(async () => {
  cli?.remove()
  await cluster?.close()
  await workspace?.remove()
})

async function start(args: readonly string[] = [], env: NodeJS.ProcessEnv = {}) {
  const child = cli.start(['proxy', '--listen', '0', '--http', '0', ...args], {
    TIDEMARK_PROXY_URLS: cluster.urls.join(','),
    ...env,
  })
  let output = ''
  for (const stream of [child.stdout!, child.stderr!]) stream.on('data', chunk => (output += chunk))
  const ended = once(child, 'exit')
  await expect.poll(() => output, { timeout: 60_000 }).toMatch(/http:.*\/\n/)
  const url = withPort(cluster.url('primary'), Number(/^Listening on 127\.0\.0\.1:(\d+)$/m.exec(output)![1]))
  const page = /http:.*\//.exec(output)![0]
  return { child, ended, url, page, output: () => output, request: (path: string) => fetch(page + path) }
}

async function open(url: string) {
  const client = new pg.Client(url)
  const lost = new Promise(resolve => client.on('error', resolve))
  await client.connect()
  return Object.assign(client, { lost })
}

/** The series of writes and errors that are above 0. */
async function countsOf(proxy: Awaited<ReturnType<typeof start>>): Promise<Record<string, number>> {
  const metrics = await (await proxy.request('metrics')).text()
  const series = metrics.matchAll(/^tidemark_(?:proxy_)?(writes|refusals|failures)_total.*"(\w+)"\} ([1-9]\d*)$/gm)
  return Object.fromEntries([...series].map(([, name, label, count]) => [`${name} ${label}`, Number(count)]))
}

const URL_1 = 'postgres://app:s3cret@127.0.0.1:1/app'

test.each<[string[], RegExp, NodeJS.ProcessEnv?]>([
  [[], /Expected the servers' URLs/],
  [['mysql://app:s3cret@127.0.0.1:1/app'], /begins with mysql:/],
  [[URL_1, '--listen', 'everywhere'], /--listen must be HOST:PORT or PORT/],
  [[URL_1, '--listen', '0.0.0.0:0'], /give --tls-cert and --tls-key, or --allow-plaintext/],
  [[URL_1, '--tls-cert', import.meta.filename], /--tls-cert and --tls-key must be used together/],
  [[URL_1, '--tls-cert', import.meta.filename, '--tls-key', import.meta.filename], /TLS cannot be set up/],
  [[URL_1, '--users', '/not/there'], /--users names a file that cannot be read \(ENOENT\)/],
  [[URL_1, '--users', import.meta.filename], /line 1: expected "user" "password"/],
  [[URL_1], /TIDEMARK_PROXY_MAX_CLIENTS must be a whole number/, { TIDEMARK_PROXY_MAX_CLIENTS: 'many' }],
  [[URL_1], /TIDEMARK_PROXY_BY_TABLE must be true or false/, { TIDEMARK_PROXY_BY_TABLE: 'maybe' }],
])('%j is a usage error that shows no password: %s', async (args, expected, env = {}) => {
  let [stdout, stderr] = ['', '']
  const streams = { stdout: { write: (text: string) => (stdout += text) }, stderr: { write: (text: string) => (stderr += text) } }
  const code = await runCommandLine(['proxy', ...args], new Terminal({ ...streams, env, signal: new AbortController().signal }))
  expect(stderr).toMatch(expected)
  expect([code, stdout, stderr.includes('s3cret')]).toEqual([2, '', false])
})

test.skipIf(!existsSync('/usr/bin/systemd-analyze'))('systemd finds no fault in the unit', () => {
  const unit = join(import.meta.dirname, '..', '..', 'deploy', 'tidemark-proxy.service')
  const { status, stderr } = spawnSync('systemd-analyze', ['verify', unit], { encoding: 'utf8' })
  expect([status, stderr.split('\n').filter(line => line.includes('tidemark'))]).toEqual([0, []])
})

test('the unit and the container have the guarantee of the manual, and systemd restarts a proxy that SIGHUP has ended', () => {
  const read = (path: string) => readFileSync(join(import.meta.dirname, '..', '..', path), 'utf8')
  const variable = `TIDEMARK_PROXY_GUARANTEE=${/^tidemark proxy --guarantee (\S+)/m.exec(read('docs/proxy.md'))![1]}`
  expect(read('deploy/Dockerfile').split('\n')).toContain(`ENV ${variable}`)
  expect(read('deploy/tidemark-proxy.service').split('\n')).toEqual(
    expect.arrayContaining([`Environment=${variable}`, 'Restart=always']),
  )
})

test('a scrape of an idle proxy has the state of the servers', async () => {
  const proxy = await openProxy({ nodes: cluster.urls, port: 0, idleAfterMs: 500, logger: { warn() {} } })
  onTestFinished(() => proxy.close())
  const terminal = new Terminal({ stdout: process.stdout, stderr: process.stderr, env: {}, signal: new AbortController().signal })
  const page = await serveHttp(proxy, { host: '127.0.0.1', port: 0 }, terminal)
  onTestFinished(page.close)
  await expect.poll(() => proxy.db.status()[0]!.ageMs).toBeGreaterThan(0)
  await expect.poll(async () => (await fetch(`${page.url}metrics`)).text()).toMatch(/^tidemark_node_usable.*"primary".* 1$/m)
})

test('variables configure it, and its HTTP port reports its health', async () => {
  const file = join(workspace.directory, 'users.txt')
  writeFileSync(file, '"ann" "secret"\r\n')
  const proxy = await start([], {
    TIDEMARK_PROXY_USERS: file,
    TIDEMARK_PROXY_MAX_CLIENTS: '1',
    TIDEMARK_PROXY_LISTEN: 'overruled',
  })
  const client = await open(proxy.url.replace(/\/\/.*@/, '//ann:secret@'))
  expect((await client.query('select current_user')).rows).toEqual([{ current_user: 'ann' }])
  await client.query('select from pg_class limit 1')
  await expect(open(proxy.url)).rejects.toMatchObject({ code: '53300' })

  const metrics = await (await proxy.request('metrics')).text()
  expect(metrics).toMatch(/^tidemark_proxy_clients 1$/m)
  expect(metrics).toMatch(/^tidemark_proxy_refusals_total\{code="53300"\} 1$/m)
  expect(metrics).toMatch(/^tidemark_reads_total/m)
  await expect.poll(async () => (await proxy.request('health')).status).toBe(200)
  expect(await (await proxy.request('')).text()).toContain('<html')
  const [rebound] = await once(get(proxy.page, { headers: { host: 'attacker.example' } }), 'response')
  expect(rebound.resume().statusCode).toBe(403)
  const check = connect(portOf(proxy.page), '127.0.0.1')
  check.write('GET /health HTTP/1.0\r\n\r\n')
  expect(await text(check)).toMatch(/^HTTP\/1.1 200 /)
  expect(proxy.output()).toMatch(/^The guarantee is latest: .* Replicas are on\.$/m)
  expect(proxy.output()).not.toContain(new URL(proxy.url).password)
  await client.end()
  proxy.child.kill('SIGTERM')
  expect(await proxy.ended).toEqual([0, null])
})

test('the metrics count commits, lost answers and ended connections, but no error of a statement and no check of the port', async () => {
  const proxy = await start(['--guarantee', 'commit-wait', '--no-replicas'])
  expect(proxy.output()).toMatch(/^The guarantee is commit-wait: .* Replicas are off\.$/m)
  await text(connect(portOf(proxy.url), '127.0.0.1').end())
  const [client, inBlock] = [await open(proxy.url), await open(proxy.url)]
  const insert = (id: number) => `insert into notes values (${id})`
  await client.query('insert into notes values ($1)', [-10])
  await expect(client.query(insert(-10))).rejects.toMatchObject({ code: '23505' })
  for (const sql of ['begin', insert(-11), insert(-12), 'commit', 'begin', insert(-13), 'rollback']) await client.query(sql)
  for (const sql of ['begin', 'select 1', 'commit', "set work_mem = '5MB'"]) await client.query(sql)
  expect(await countsOf(proxy)).toEqual({ 'writes true': 2 })

  await inBlock.query('begin')
  const slow = [client, inBlock].map(each =>
    each.query('insert into notes select $1 from pg_sleep(600)', [-14]).catch(error => error.code),
  )
  const sleepers = "from pg_stat_activity where wait_event = 'PgSleep'"
  await expect.poll(() => cluster.query('primary', `select ${sleepers}`)).toHaveLength(2)
  await cluster.query('primary', `select pg_terminate_backend(pid) ${sleepers}`)
  expect(await Promise.all(slow)).toEqual(['57P01', '57P01'])
  expect(await countsOf(proxy)).toEqual({ 'writes true': 2, 'writes false': 1, 'failures 57P01': 2 })
  proxy.child.kill('SIGKILL')
})

test('SIGTERM ends idle clients, takes no new ones, and lets a transaction commit', async () => {
  const proxy = await start(['--drain-timeout', '600'])
  const [idle, busy] = [await open(proxy.url), await open(proxy.url)]
  await busy.query('begin')
  await busy.query('insert into notes values (-1)')
  proxy.child.kill('SIGTERM')
  expect(await idle.lost).toMatchObject({ code: '57P01' })
  expect((await proxy.request('health')).status).toBe(503)
  await expect(open(proxy.url)).rejects.toMatchObject({ code: '57P03' })
  await busy.query('insert into notes values (-2)')
  await busy.query('commit')
  expect(await proxy.ended).toEqual([0, null])
  expect(await cluster.query('primary', 'select from notes where id in (-1, -2)')).toHaveLength(2)
})

test('what outlasts --drain-timeout is rolled back: a transaction, and a running write', async () => {
  const proxy = await start(['--drain-timeout', '1'])
  const busy = await open(proxy.url)
  await busy.query('begin; insert into notes values (-3)')
  const sleepers = () => cluster.query('primary', "select from pg_stat_activity where wait_event = 'PgSleep'")
  const running = (await open(proxy.url)).query('insert into notes select -4 from pg_sleep(600)').catch(error => error.code)
  await expect.poll(sleepers).toHaveLength(1)
  proxy.child.kill('SIGTERM')
  expect([await busy.lost, await running]).toMatchObject([{ code: '57P01' }, '57P01'])
  expect(await proxy.ended).toEqual([0, null])
  await expect.poll(sleepers).toEqual([])
  // This waits for the transaction's end, and would fail after a commit.
  await cluster.query('primary', 'insert into notes values (-3)')
})

test.skipIf(pgBouncerMissing)('with PgBouncer in front, many clients share few connections and miss no write', async () => {
  const proxy = await start(['--max-clients', '3'])
  const pooler = await startPgBouncer(proxy.url, { settings: { default_pool_size: 3 } })
  const pool = new pg.Pool({ connectionString: pooler.url, max: 12 })
  const read = async (id: number) => (await pool.query('select inet_server_port() as port from notes where id = $1', [id])).rows
  try {
    await cluster.pause('replica-1')
    const ids = Array.from({ length: 36 }, (_, index) => index)
    const found = await Promise.all(ids.map(id => pool.query('insert into notes values ($1)', [id]).then(() => read(id))))
    expect(found).toEqual(ids.map(() => [{ port: portOf(cluster.url('primary')) }]))
    await cluster.resume('replica-1')
    await expect.poll(() => read(0), { timeout: 60_000 }).toEqual([{ port: portOf(cluster.url('replica-1')) }])
  } finally {
    await pool.end()
    await pooler.close()
    proxy.child.kill('SIGKILL')
  }
})

test('without a primary, the health check fails and clients get an explanation, and are counted', async () => {
  const proxy = await start()
  const client = await open(proxy.url)
  await cluster.kill('primary')
  await expect.poll(async () => (await proxy.request('health')).text()).toBe('no primary\n')
  const attempts = [open(proxy.url), client.query('select from notes')]
  await Promise.all(attempts.map(each => expect(each).rejects.toMatchObject({ severity: 'FATAL', code: '57P03' })))
  expect(await countsOf(proxy)).toEqual({ 'refusals 57P03': 1, 'failures 57P03': 1 })
})
