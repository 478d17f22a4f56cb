/** `tidemark/proxy`. `npm run check:package` runs it as it is installed, beside an old `pg` and without one. */
import { readFileSync, writeFileSync } from 'node:fs'
import pg from 'pg'
import postgres from 'postgres'
import { type ProxyConfig, startProxy } from 'tidemark/proxy'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { changed, clientOf, NOTES, portThatShows, untilOnReplica } from './fixtures.ts'

let cluster: Cluster
const PASSWORD = 'a%41/ @#'
const urlOf = (node: string) => changed(cluster.url(node), { username: 'app', password: encodeURIComponent(PASSWORD) })

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1 })
  await cluster.query('primary', `${NOTES}; create role app login password '${PASSWORD}' in role pg_monitor`)
  await cluster.caughtUp()
})
afterAll(() => cluster?.close())

async function started(config: Partial<ProxyConfig> = {}) {
  const log: string[] = []
  const logger = { warn: (line: string) => log.push(line) }
  const proxy = await startProxy({ primary: urlOf('primary'), replicas: [urlOf('replica-1'), undefined, ''], logger, ...config })
  onTestFinished(() => proxy.close())
  return { ...proxy, log }
}

test.each(['latest', 'commit-wait'] as const)('with %s, a replica serves until it lacks a write', async guarantee => {
  const [one, other] = [await started({ guarantee }), await started({ guarantee })]
  const [writer, reader] = [await clientOf(one.url), await clientOf(other.url)]
  await untilOnReplica(reader)
  await cluster.pause('replica-1')
  onTestFinished(() => cluster.resume('replica-1'))
  expect(await portThatShows(writer, reader)).toBe(Number(new URL(urlOf('primary')).port))
  expect(other.db.status().map(({ role }) => role)).toEqual(['primary', 'replica'])
  if (guarantee === 'latest') return
  const outOfSync = () => writer.query('insert into notes default values').then(() => one.db.status()[1]!.outOfSync?.reason)
  await expect.poll(outOfSync).toBe('lagging')
})

test("the URL keeps the options of the primary's sessions, and drops those of the way there", async () => {
  const { url } = await started({
    primary: `${urlOf('primary')}?sslmode=disable&options=-c%20work_mem%3D7MB&host=127.0.0.1`,
  })
  expect(new URL(url)).toMatchObject({ hostname: '127.0.0.1', search: '?options=-c%20work_mem%3D7MB&sslmode=disable' })
  const sql = postgres(url)
  onTestFinished(() => sql.end())
  expect([...(await sql`show work_mem`)]).toEqual([{ work_mem: '7MB' }])
})

test('where the server requires no password, the proxy still does', async () => {
  const [{ hba_file }] = (await cluster.query('primary', 'show hba_file')) as [{ hba_file: string }]
  writeFileSync(hba_file, `host all trusted 127.0.0.1/32 trust\n${readFileSync(hba_file)}`)
  await cluster.query('primary', 'create role trusted login; select pg_reload_conf()')
  const primary = changed(urlOf('primary'), { username: 'trusted', password: '' })
  await expect.poll(() => clientOf(primary).then(Boolean)).toBe(true)
  const { url } = await started({ primary, replicas: [] })
  expect((await (await clientOf(url)).query('select current_user')).rows).toEqual([{ current_user: 'trusted' }])
  await expect(clientOf(changed(url, { password: 'guess' }))).rejects.toMatchObject({ code: '28P01' })
})

test('closing lets a transaction end, and leaves no connection', async () => {
  const proxy = await started()
  const client = await clientOf(proxy.url)
  await client.query('begin; insert into notes default values')
  const closed = proxy[Symbol.asyncDispose]()
  expect((await client.query('commit')).command).toBe('COMMIT')
  await closed
  await expect.poll(() => cluster.query('primary', "select from pg_stat_activity where usename = 'app'")).toEqual([])
})

test('closing right after the end of a pool sends its clients no error', async () => {
  const proxy = await started()
  const errors: unknown[] = []
  const pool = new pg.Pool({ connectionString: proxy.url }).on('error', error => errors.push(error))
  const ended = new Promise(resolve => pool.on('connect', client => client.on('end', () => resolve(undefined))))
  await pool.query('select 1')
  await pool.end()
  await proxy.close()
  await ended
  expect(errors).toEqual([])
})

test('the URL names the same database, whatever its characters', async () => {
  const name = 'a+$&,=@; é%'
  await cluster.query('primary', `create database "${name}"`)
  const { url } = await started({ primary: changed(urlOf('primary'), { pathname: encodeURI(name) }), replicas: [] })
  expect((await (await clientOf(url)).query('select current_database() as name')).rows).toEqual([{ name }])
})

test.each([
  [{ primary: undefined }, 'primary must be a URL'],
  [{ primary: '' }, "the primary's URL is empty"],
  [{ primary: 'mysql://app:s3cret@127.0.0.1/app' }, 'begins with mysql://'],
  [{ replica: [] }, 'did you mean replicas?'],
  [{ replicas: [{ url: 's3cret' }] }, 'replicas must be a URL or a list of URLs'],
  [{ guarantee: 'read-your-writes' }, "must be 'latest' or 'commit-wait'"],
  [{ commitWaitMs: 1 }, 'startProxy(): commitWaitMs must be'],
])('%j is refused', async (config, message) => {
  const error = await started(config as never).catch(each => each)
  expect(error).toMatchObject({ code: 'TIDEMARK_CONFIGURATION', message: expect.stringContaining(message) })
  expect(error.message).not.toContain('s3cret')
})
