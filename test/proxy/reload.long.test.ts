/** Passwords, certificates and servers change while the proxy runs. */
import { once } from 'node:events'
import { copyFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { AUTH_QUERY, authQueryGrantsFor } from '../../src/engines/postgres/server/grants/auth-query-grants.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { createWorkspace } from '../../src/testing/workspace.ts'
import { CompiledCli } from '../cli/compiled-cli.ts'
import { portOf } from '../support/database.ts'
import { tlsMissing } from '../support/tls-only.ts'
import { selfSigned } from './certificate.ts'
import { changed, clientOf, NOTES, portThatShows, proxyOf, servedBy, untilOnReplica } from './fixtures.ts'

let cli: CompiledCli
let cluster: Cluster
let workspace: Awaited<ReturnType<typeof createWorkspace>>
const onPrimary = (sql: string) => cluster.query('primary', sql)
const port = (node: string) => portOf(cluster.url(node))
const urlAt = (at: number, username: string, password = 'pw') => changed(cluster.url('primary'), { port: at, username, password })
const pathOf = (name: string) => join(workspace.directory, name)

beforeAll(async () => {
  ;[cli, cluster, workspace] = await Promise.all([CompiledCli.compile(), startCluster({ replicas: 2 }), createWorkspace()])
  const roles = ['proxy', 'rotated'].map(name => `create role ${name} login password 'pw' in role pg_monitor`)
  await onPrimary(`${roles.join(';')}; create role ann login password 'pw'; ${NOTES}`)
  await onPrimary('alter default privileges grant execute on functions to ann')
  for (let runs = 0; runs < 2; runs++) await onPrimary(authQueryGrantsFor(['proxy']))
  await cluster.caughtUp()
}, 180_000)

afterAll(async () => {
  cli?.remove()
  await cluster?.close()
  await workspace?.remove()
})

/** Each file is named as its option. */
async function startWith(files: Record<string, string>, ...args: string[]) {
  const write = (texts: Record<string, string>) => Object.entries(texts).map(([name, text]) => writeFileSync(pathOf(name), text))
  write(files)
  const child = cli.start(['proxy', '--listen', '0', ...Object.keys(files).flatMap(name => [`--${name}`, pathOf(name)]), ...args])
  onTestFinished(() => void child.kill('SIGKILL'))
  let output = ''
  for (const stream of [child.stdout!, child.stderr!]) stream.on('data', chunk => (output += chunk))
  await expect.poll(() => output, { timeout: 60_000 }).toMatch(/Listening on .*\n/)
  const reload = async (texts: Record<string, string> = {}) => {
    write(texts)
    output = ''
    child.kill('SIGHUP')
    await expect.poll(() => output).toMatch(/reloaded.*\n/i)
    return output
  }
  return { child, reload, output: () => output, port: Number(/Listening on .*:(\d+)/.exec(output)![1]) }
}

test('under load and with commit wait, passwords change, and a replica takes the place of another', async () => {
  const listOf = (password: string, ...nodes: string[]) => nodes.map(node => urlAt(port(node), 'rotated', password)).join('\n')
  const files = { servers: listOf('pw', 'primary', 'replica-1'), users: '"ann" "pw"' }
  const proxy = await startWith(files, '--guarantee', 'commit-wait')
  const open = () => clientOf(urlAt(proxy.port, 'ann'))
  const pairs = await Promise.all([1, 2, 3].map(() => Promise.all([open(), open()])))
  const ports: unknown[] = []
  let isOver = false
  const load = pairs.map(async ([writer, reader]) => {
    while (!isOver) ports.push(await portThatShows(writer, reader).catch(String))
  })
  const untilServedBy = async (node: string) => {
    const from = ports.length
    await expect.poll(() => ports.slice(from).filter(each => each === port(node)).length, { timeout: 60_000 }).toBeGreaterThan(30)
  }
  try {
    await untilServedBy('replica-1')
    await onPrimary("alter role ann password 'new'; alter role rotated password 'new'")
    await cluster.caughtUp()
    const servers = listOf('new', 'primary', 'replica-1', 'replica-2')
    expect(await proxy.reload({ servers, users: '"ann" "new"' })).toMatch(/has a new URL.* was added/)
    await untilServedBy('replica-2')
    expect(await proxy.reload({ servers: listOf('new', 'primary', 'replica-2') })).toContain(`${port('replica-1')} was removed`)
    await untilServedBy('replica-2')
    await expect
      .poll(() => cluster.query('replica-1', "select from pg_stat_activity where usename in ('ann', 'rotated')"))
      .toEqual([])
  } finally {
    isOver = true
    await Promise.all(load)
  }
  expect(ports.filter(each => typeof each !== 'number')).toEqual([])
  console.log(
    `${ports.length} writes, no error, none missed; ${ports.filter(each => each !== port('primary')).length} read on replicas`,
  )
  await expect(open()).rejects.toMatchObject({ code: '28P01' })
  await untilOnReplica(await clientOf(urlAt(proxy.port, 'ann', 'new')))
  await onPrimary("alter role ann password 'pw'")
})

test('under load and with commit wait, two proxies switch replicas on and off, one after the other', async () => {
  await cluster.lag('replica-1', 20)
  onTestFinished(() => cluster.lag('replica-1', 0))
  const on = ['primary', 'replica-1'].map(node => urlAt(port(node), 'proxy')).join('\n')
  const files = { on, off: `${on}\nno-replicas` }
  const start = () => startWith({ servers: files.off }, '--guarantee', 'commit-wait', '--commit-wait-ms', '1000')
  const proxies = [await start(), await start()]
  const open = (at: number) => clientOf(urlAt(proxies[at]!.port, 'proxy'))
  const pairs = await Promise.all([0, 1].map(at => Promise.all([open(1 - at), open(at)])))
  const ports: unknown[][] = [[], []]
  let isOver = false
  const load = pairs.map(async ([writer, reader], at) => {
    while (!isOver) ports[at]!.push(await portThatShows(writer, reader).catch(String))
  })
  try {
    for (const state of ['on', 'off'] as const) {
      for (const [at, proxy] of proxies.entries()) {
        expect(await proxy.reload({ servers: files[state] })).toContain(`Reloaded: replicas are switched ${state}.`)
        // One read may be under way.
        const from = ports[at]!.length + 1
        const readsOn = (node: string) => ports[at]!.slice(from).filter(each => each === port(node)).length
        await expect.poll(() => readsOn(state === 'on' ? 'replica-1' : 'primary'), { timeout: 60_000 }).toBeGreaterThan(10)
        if (state === 'off') expect(readsOn('replica-1')).toBe(0)
      }
    }
  } finally {
    isOver = true
    await Promise.all(load)
  }
  expect(ports.flat().filter(each => typeof each !== 'number')).toEqual([])
})

test('the flag keeps replicas off when the line has gone, and the proxy says so', async () => {
  const proxy = await startWith(
    { servers: 'no-replicas' },
    '--no-replicas',
    ...cluster.nodes.map(node => urlAt(port(node), 'proxy')),
  )
  expect(await proxy.reload({ servers: '' })).toContain('Reloaded.')
  await expect.poll(proxy.output).toContain('because of --no-replicas, until a restart')
  const client = await clientOf(urlAt(proxy.port, 'proxy'))
  await expect.poll(() => servedBy(client)).toContain('replicas are switched off')
})

test('a dry run logs its result, without values, when replicas are switched on', async () => {
  const proxy = await startWith({ servers: 'no-replicas' }, ...cluster.nodes.map(node => urlAt(port(node), 'proxy')))
  await expect.poll(proxy.output).toMatch(/^Replicas are off, so/m)
  const client = await clientOf(urlAt(proxy.port, 'proxy'))
  for (let reads = 0; reads < 100; reads++) await client.query("select 'private' from notes /* tidemark: primary */")

  await proxy.reload({ servers: '' })
  await expect
    .poll(proxy.output)
    .toMatch(/^Dry run: .* 0% of 100 reads with the guarantee latest.* mostly SELECT … FROM notes\./m)
  expect(proxy.output()).not.toContain('private')
})

test('a broken file is refused, and every old value stays', async () => {
  const [primary, replica] = ['primary', 'replica-1'].map(node => urlAt(port(node), 'proxy')) as [string, string]
  const good = { servers: `${primary}\n${replica}`, users: '"ann" "pw"' }
  const proxy = await startWith(good)
  const cases: [Partial<typeof good>, string][] = [
    [{ users: '"ann" "other"\nbob pw' }, 'users, line 2'],
    [{ servers: `${primary}\n\nreplica-1` }, 'servers, line 3'],
    [{ servers: '' }, 'lists no server'],
    [{ servers: replica }, 'which is the primary'],
    [{ servers: changed(primary, { password: 'typo' }) }, 'password authentication failed'],
    [{ servers: changed(primary, { pathname: 'template1' }) }, 'requires a restart'],
  ]
  for (const [files, cause] of cases) {
    expect(await proxy.reload({ ...good, users: '"ann" "other"', ...files })).toMatch(
      new RegExp(`previous values remain in effect: .*${cause}`),
    )
    await untilOnReplica(await clientOf(urlAt(proxy.port, 'ann')))
  }
  proxy.child.kill('SIGTERM')
  expect(await once(proxy.child, 'exit')).toEqual([0, null])
})

test.skipIf(tlsMissing)('new clients get the new certificate, and old ones go on', async () => {
  const [old, next] = [selfSigned(workspace.directory, 'old'), selfSigned(workspace.directory, 'next')]
  const proxy = await startWith({ 'tls-cert': String(old.cert), 'tls-key': String(old.key) }, urlAt(port('primary'), 'proxy'))
  const open = async ({ cert }: typeof old) => {
    const client = new pg.Client({ connectionString: urlAt(proxy.port, 'proxy'), ssl: { ca: cert }, enableChannelBinding: true })
    await client.on('error', () => {}).connect()
    return client
  }
  const client = await open(old)
  copyFileSync(next.certFile, pathOf('tls-cert'))
  expect(await proxy.reload()).toContain('TLS cannot be set up')
  await open(old)
  expect(await proxy.reload({ 'tls-key': String(next.key) })).toContain('Reloaded')
  await open(next)
  await expect(open(old)).rejects.toThrow(/self.signed/)
  await client.query('select')
})

describe('--auth-query', () => {
  const start = (authQuery = AUTH_QUERY) => proxyOf({ nodes: cluster.urls.map(url => urlAt(portOf(url), 'proxy')), authQuery })

  test('a new role and a new password work at once', async () => {
    const proxy = await start()
    const open = (password: string) => clientOf(urlAt(proxy.port, "o'neil", password))
    await expect(open('one')).rejects.toMatchObject({ code: '28P01' })
    await onPrimary(`create role "o'neil" login password 'one'`)
    const early = await open('one')
    await onPrimary(`alter role "o'neil" password 'two'`)
    await expect(open('one')).rejects.toMatchObject({ code: '28P01' })
    await open('two')
    await cluster.caughtUp()
    await untilOnReplica(early)
  })

  test('an unknown user, an expired one and a superuser get what a wrong password gets', async () => {
    await onPrimary(
      "create role expired login password 'pw' valid until '2000-01-01'; create role root login superuser password 'pw'",
    )
    const proxy = await start()
    for (const [user, password] of [['ann', 'wrong'], ['nobody'], ['expired'], ['root']] as [string, string?][]) {
      const message = `password authentication failed for user "${user}"`
      await expect(clientOf(urlAt(proxy.port, user, password))).rejects.toMatchObject({ code: '28P01', message })
    }
    const rights = await onPrimary("select has_function_privilege('ann', 'tidemark_auth.secret_of(text)', 'execute') as may")
    expect(rights).toEqual([{ may: false }])
  })

  test.each([
    ['a new password', "password 'new'"],
    ['no connection left', 'connection limit 0'],
  ])("users log in while the proxy's own role has %s", async (_, change) => {
    const nodes = cluster.urls.map(url => urlAt(portOf(url), 'proxy'))
    const proxy = await proxyOf({ nodes, authQuery: AUTH_QUERY, idleAfterMs: 1, pollIntervalMs: 20 })
    // Without the query, this proxy would have closed its connections after one poll.
    const polls = "select from pg_stat_activity where usename = 'proxy' and query_start > backend_start + '0.5 s'"
    await expect.poll(() => onPrimary(polls)).not.toEqual([])
    await onPrimary(`alter role proxy ${change}`)
    onTestFinished(() => onPrimary("alter role proxy password 'pw' connection limit -1").then(() => cluster.caughtUp()))
    await (await clientOf(urlAt(proxy.port, 'ann'))).query('select from notes')
    await expect(clientOf(urlAt(proxy.port, 'ann', 'wrong'))).rejects.toMatchObject({ code: '28P01' })
  })

  test('if the query fails, the log says why, and listed users still log in', async () => {
    const proxy = await start('select usename, passwd from pg_shadow where usename = $1')
    for (const user of ['ann', 'nobody']) await expect(clientOf(urlAt(proxy.port, user))).rejects.toMatchObject({ code: '57P03' })
    await clientOf(proxy.url)
    expect(proxy.log[0]).toMatch(/^--auth-query has failed.*permission denied/)
  })
})
