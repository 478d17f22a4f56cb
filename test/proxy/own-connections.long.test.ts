/** The proxy's own connections and statements take nothing from the application. */
import { execFile } from 'node:child_process'
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { grantsFor } from '../../src/engines/postgres/server/grants/grants.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { createWorkspace } from '../../src/testing/workspace.ts'
import { changed, clientOf, NOTES, proxyOf, servedBy, untilOnReplica } from './fixtures.ts'

const PYTHON = join(import.meta.dirname, '..', '..', '.tmp', 'python', 'bin', 'python')
const run = promisify(execFile)

let cluster: Cluster
const urlsOf = (pathname: string, username = 'app') =>
  cluster.urls.map(url => changed(url, { pathname, username, password: 'pw' }))

async function asAdmin(pathname: string, sql: string): Promise<void> {
  const admin = await clientOf(changed(cluster.url('primary'), { pathname }))
  await admin.query(sql)
  await admin.end()
}

async function createDatabase(name: string, sql = '', owner = 'app'): Promise<void> {
  await cluster.query('primary', `create database ${name} owner ${owner}`)
  await asAdmin(name, `${NOTES}; ${sql}`)
  await cluster.caughtUp()
}

async function ownConnections(like: string): Promise<string[]> {
  const text = `select datname from pg_stat_activity where application_name like 'tidemark%' and datname like '${like}'`
  return (await cluster.query<{ datname: string }>('primary', text)).map(({ datname }) => datname)
}

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1 })
  const rights = "login createdb password 'pw'"
  await cluster.query('primary', `create role app ${rights} in role pg_monitor; create role least ${rights}`)
})

afterAll(() => cluster?.close())

test('a client copies the database that it is connected to', async () => {
  await Promise.all([createDatabase('home'), createDatabase('seed')])
  const proxy = await proxyOf({ nodes: urlsOf('home') })
  for (const name of ['seed', 'home']) {
    const client = await clientOf(changed(proxy.url, { pathname: name }))
    await untilOnReplica(client)
    await expect.poll(() => ownConnections(name)).not.toEqual([])
    await client.query(`create database ${name}_copy template ${name}`)
    await untilOnReplica(client)
  }
})

test.each(['', 'with (force)'])("the URLs' database is dropped %s and made again, while clients of others go on", async how => {
  const name = how === '' ? 'dropped' : 'forced'
  await createDatabase(name, grantsFor(['least']), 'least')
  const proxy = await proxyOf({ nodes: urlsOf(name, 'least') })
  const first = await clientOf(proxy.url)
  await untilOnReplica(first)
  await first.end()
  const admin = await clientOf(changed(proxy.url, { pathname: 'postgres' }))
  await admin.query('create temporary table state ()')
  await admin.query(`drop database ${name} ${how}`)
  await expect(clientOf(proxy.url)).rejects.toMatchObject({ code: '3D000' })
  await expect.poll(() => ownConnections('postgres')).not.toEqual([])
  await (await clientOf(changed(proxy.url, { pathname: 'postgres' }))).query(`create database ${name}`)
  await asAdmin(name, `${NOTES}; ${grantsFor(['least'])}`)
  await untilOnReplica(await clientOf(proxy.url))
  await admin.query('select from state')
})

test('many databases share few connections, and the busy ones get them', async () => {
  const names = ['tenant_a', 'tenant_b', 'tenant_c']
  for (const name of names) await createDatabase(name)
  const proxy = await proxyOf({ nodes: urlsOf('postgres'), catalogConnections: 1 })
  for (const name of names) {
    const client = await clientOf(changed(proxy.url, { pathname: name }))
    await expect.poll(() => servedBy(client).then(() => ownConnections('tenant%'))).toEqual([name])
    await untilOnReplica(client)
  }
})

test("a client gets the last place that the proxy's own connection has", async () => {
  await createDatabase('narrow')
  await cluster.query('primary', 'alter database narrow connection limit 2')
  const proxy = await proxyOf({ nodes: urlsOf('postgres') })
  const url = changed(proxy.url, { pathname: 'narrow' })
  await untilOnReplica(await clientOf(url))
  const text = "select from pg_stat_activity where datname = 'narrow' and backend_start < now() - interval '1 s'"
  await expect.poll(() => cluster.query('primary', text)).toHaveLength(2)
  await expect(clientOf(urlsOf('narrow')[0]!)).rejects.toMatchObject({ code: '53300' })
  await (await clientOf(url)).query('select from notes')
})

test('if the check of a connection is revoked, the primary serves, and one line says why', async () => {
  await createDatabase('hardened', 'revoke execute on function pg_postmaster_start_time from public')
  const proxy = await proxyOf({ nodes: urlsOf('postgres') })
  for (let clients = 0; clients < 2; clients++) {
    const client = await clientOf(changed(proxy.url, { pathname: 'hardened' }))
    await client.query('insert into notes default values')
    expect(await servedBy(client)).toMatch(/^primary/)
  }
  expect(proxy.log).toEqual([expect.stringMatching(/every read of "app" in the database "hardened".*pg_postmaster_start_time/)])
})

test("the steps of Rails' db:reset work", async ({ skip }) => {
  const isMissing = await run('ruby', ['-e', 'require "active_record"; require "pg"']).then(() => false, Boolean)
  skip(isMissing, 'SKIPPED: missing: Rails; run: npm run setup:servers')
  await createDatabase('rails')
  const proxy = await proxyOf({ nodes: urlsOf('rails') })
  const program = `require "active_record"
    tasks = ActiveRecord::Tasks::DatabaseTasks
    config = ActiveRecord::DatabaseConfigurations::UrlConfig.new("development", "primary", ARGV[0])
    ActiveRecord::Base.establish_connection(config).then { ActiveRecord::Base.connection.tables }
    tasks.drop(config)
    tasks.create(config)
    ActiveRecord::Schema.define { create_table :photos }
    p ActiveRecord::Base.connection.tables.sort`
  const { stdout } = await run('ruby', ['-e', program, proxy.url])
  expect(stdout).toMatch(/^Dropped database 'rails'\nCreated database 'rails'\n.*\["ar_internal_metadata", "photos"/s)
})

test("Django's test runner creates, clones and destroys its databases", async ({ skip }) => {
  skip(!existsSync(PYTHON), 'SKIPPED: missing: Django; run: npm run setup:servers')
  const proxy = await proxyOf({ nodes: urlsOf('postgres') })
  const workspace = await createWorkspace()
  onTestFinished(() => workspace.remove())
  const cwd = join(workspace.directory, 'site')
  mkdirSync(cwd)
  const database = `"ENGINE": "django.db.backends.postgresql", "HOST": "127.0.0.1", "PORT": ${proxy.port}, "USER": "app", "PASSWORD": "pw"`
  const apps = 'INSTALLED_APPS = ["django.contrib.contenttypes", "django.contrib.auth"]'
  writeFileSync(join(cwd, 'settings.py'), `SECRET_KEY = "x"\n${apps}\nDATABASES = {"default": {${database}, "NAME": "site"}}\n`)
  const tests = `from django.contrib.auth.models import Group
from django.test import TestCase, TransactionTestCase
def test_read(self):
    self.assertEqual(Group.objects.get(id=Group.objects.create(name="a").id).name, "a")
class One(TestCase): test_read = test_read
class Two(TransactionTestCase): test_read = test_read
`
  writeFileSync(join(cwd, 'tests.py'), tests)
  const { stderr } = await run(PYTHON, ['-m', 'django', 'test', '--settings=settings', '--parallel=2', '--noinput'], { cwd })
  expect(stderr).toMatch(/Cloning test database.*Ran 2 tests.*\nOK\n.*Destroying/s)
  expect(await cluster.query('primary', "select from pg_database where datname like 'test_site%'")).toEqual([])
})
