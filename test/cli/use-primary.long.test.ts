/** The operator decides from a shell, and running processes of an application follow. */
import { spawn } from 'node:child_process'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import pg from 'pg'
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from 'vitest'
import { storeDecision } from '../../src/engines/postgres/connections/internal/store-decision.ts'
import { parseStored, STORED } from '../../src/engines/postgres/server/decisions.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { until } from '../support/database.ts'
import { CompiledCli } from './compiled-cli.ts'

let cli: CompiledCli
let cluster: Cluster

beforeAll(async () => {
  cli = await CompiledCli.compile()
})
afterAll(() => cli?.remove())

beforeEach(async () => {
  cluster = await startCluster({ replicas: 1 })
  await cluster.query('primary', 'CREATE TABLE notes (author text)')
  await cluster.caughtUp()
})
afterEach(() => cluster?.close())

const idOf = (node: string) => new URL(cluster.url(node)).host
const usePrimary = (node: string, ...options: string[]) => cli.run(['use-primary', idOf(node), ...cluster.urls, ...options])
const authors = async (node: string) =>
  (await cluster.query<{ author: string }>(node, 'SELECT DISTINCT author FROM notes ORDER BY author')).map(({ author }) => author)

/** A process that writes its name again and again, wherever Tidemark sends that. */
function startApplication(name: string): Disposable {
  const engine = pathToFileURL(join(cli.directory, 'engines', 'postgres', 'index.js'))
  const program = `const { tidemark } = await import('${engine}')
    const db = await tidemark({ nodes: ${JSON.stringify(cluster.urls)}, secret: 'a secret of two processes, long enough' })
    for (;;) {
      await db.session().query('INSERT INTO notes VALUES ($1)', ['${name}']).catch(() => {})
      await new Promise(resolve => setTimeout(resolve, 20))
    }`
  const child = spawn(process.execPath, ['--input-type=module', '-e', program], { stdio: 'ignore' })
  return { [Symbol.dispose]: () => void child.kill('SIGKILL') }
}

/** As by mistake: the kit's own `promote` would take it for the primary from then on. */
async function promoteByMistake(): Promise<void> {
  await cluster.query('replica-1', 'SELECT pg_promote()')
}

test('a stray becomes the primary, and the processes of an application follow', async () => {
  using _ann = startApplication('ann')
  using _bob = startApplication('bob')
  await until(async () => (await authors('primary')).length === 2, 'both write')
  await cluster.caughtUp()
  await promoteByMistake()
  await cluster.query('replica-1', 'DELETE FROM notes')
  const decided = 'SELECT FROM pg_db_role_setting'
  await until(async () => (await cluster.query('primary', decided)).length > 0, 'the processes have decided for the primary')
  await cluster.query('primary', 'DELETE FROM notes')
  await until(async () => (await authors('primary')).length === 2, 'both go on writing there')
  expect(await authors('replica-1')).toEqual([])

  const { code, stdout, stderr } = await usePrimary('replica-1')
  expect([code, stderr]).toEqual([0, ''])
  expect(stdout).toContain(`${idOf('replica-1')} is the primary now`)
  expect(stdout).toContain(`${idOf('primary')} also accepts writes,`)
  expect(stdout).toMatch(/'authority' do not follow/)
  await until(async () => (await authors('replica-1')).length === 2, 'both write to the one that the operator has chosen')

  // A later decision counts more, also when the server that has the earlier one cannot be asked.
  expect(await usePrimary('primary')).toMatchObject({ code: 0 })
  await cluster.query('primary', 'DELETE FROM notes')
  await until(async () => (await authors('primary')).length === 2, 'both are back')
  await cluster.stop('primary')
  const again = await usePrimary('replica-1', '--json')
  expect([again.code, JSON.parse(again.stdout)]).toEqual([
    0,
    {
      primary: idOf('replica-1'),
      database: new URL(cluster.url('primary')).pathname.slice(1),
      others: [{ node: idOf('primary'), state: 'silent', problem: expect.stringMatching(/./) }],
    },
  ])
  await cluster.query('replica-1', 'DELETE FROM notes')
  await until(async () => (await authors('replica-1')).length === 2, 'both have followed again')
})

test('a standby, or a server that does not answer, cannot be chosen', async () => {
  const standby = await usePrimary('replica-1')
  expect([standby.code, standby.stdout]).toEqual([1, ''])
  expect(standby.stderr).toMatch(/is a standby\. .*promote it first.*Nothing has changed\./)
  await cluster.stop('primary')
  const silent = await usePrimary('primary')
  expect([silent.code, silent.stdout]).toEqual([1, ''])
  expect(silent.stderr).toMatch(/is unreachable or rejected the connection: .*ECONNREFUSED.*Nothing has changed\./)
})

test('a decision outranks one in a large object of an older release, and creates no object', async () => {
  await cluster.query('primary', 'SELECT lo_create(1953065001)')
  expect((await usePrimary('primary')).code).toBe(0)

  const [row] = await cluster.query<{ stored: string }>('primary', `SELECT ${STORED}`)
  expect(parseStored(row!.stored)).toMatchObject({ own: { number: 2_000 }, objects: [{ number: 1_001 }] })
})

test('URLs of another system or another database are refused', async () => {
  await using other = await startCluster({ replicas: 0 })
  const primary = cluster.url('primary')
  const foreign = await cli.run(['use-primary', idOf('primary'), primary, other.url('primary')])
  expect(foreign).toMatchObject({ code: 1, stdout: '', stderr: expect.stringMatching(/belongs to a different cluster/) })
  const elsewhere = new URL(cluster.url('replica-1'))
  elsewhere.pathname = '/template1'
  const mixed = await cli.run(['use-primary', idOf('primary'), primary, elsewhere.href])
  expect(mixed).toMatchObject({ code: 1, stdout: '', stderr: expect.stringMatching(/the databases .* and template1/) })
})

test('a decision leaves no setting behind on its connection, which a pooler gives to others', async () => {
  const client = new pg.Client(cluster.url('primary'))
  await client.connect()
  const setting = async () => (await client.query('SHOW synchronous_commit')).rows
  const before = await setting()
  await storeDecision(client, { number: 1 })
  expect(await setting()).toEqual(before)
  await client.end()
})
