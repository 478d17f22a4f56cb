/** All servers are restored from disk snapshots: the timeline stays, and the WAL is shorter than some tokens say. */
import { execFileSync } from 'node:child_process'
import { renameSync, rmSync } from 'node:fs'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import type { Tidemark, TidemarkConfig } from '../../../src/engines/postgres/index.ts'
import { memoryTokenStore } from '../../../src/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { clientOf, proxyOf, untilOnReplica } from '../../proxy/fixtures.ts'
import { openWaiting, SECRET, until } from '../../support/database.ts'

const SAVE = 'INSERT INTO notes VALUES ($1)'
const FIND = 'SELECT FROM notes WHERE body = $1'
const store = memoryTokenStore()
const PATIENT = { pollTimeoutMs: 10_000 }

let cluster: Cluster
let survivor: Tidemark
let kept: string
let lost: string

async function tokenOf(body: string): Promise<string> {
  const session = survivor.session()
  await session.query(SAVE, [body])
  return session.token()
}

const isWell = () => survivor.status().every(({ usable }) => usable)

async function whileStopped(work: (folder: string) => void): Promise<void> {
  const rows = await Promise.all(cluster.nodes.map(node => cluster.query(node, 'SHOW data_directory')))
  for (const node of cluster.nodes) await cluster.stop(node)
  await until(() => survivor.status().every(({ usable }) => !usable), 'the servers are missed')
  for (const [row] of rows) work(row!.data_directory as string)
  for (const node of cluster.nodes) await cluster.start(node)
  await cluster.caughtUp()
  await until(isWell, 'the servers are back')
}

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1 })
  await cluster.query('primary', 'CREATE TABLE notes (body text)')
  survivor = await openWaiting(cluster, { ...PATIENT, store, idleAfterMs: 600_000 })
  kept = await tokenOf('kept')
  await whileStopped(folder => execFileSync('cp', ['-a', folder, `${folder}.copy`]))
  await cluster.query('primary', 'CREATE TABLE filler AS SELECT generate_series(1, 50000)')
  lost = await tokenOf('lost')
  await survivor.session(undefined, { user: 'ann' }).query(SAVE, ['lost'])
  await whileStopped(folder => {
    rmSync(folder, { recursive: true })
    renameSync(`${folder}.copy`, folder)
  })
})
afterAll(async () => {
  await survivor?.close()
  await cluster?.close()
})

async function started(config: Partial<TidemarkConfig> = {}): Promise<Tidemark> {
  const db = await openWaiting(cluster, { ...PATIENT, ...config })
  onTestFinished(() => db.close())
  return db
}

async function read(session: ReturnType<Tidemark['session']>, body: string) {
  return [(await session.query(FIND, [body])).rowCount, session.lastOutcome!.possiblyLost]
}

test.each(['a new', 'a running'])('%s process reports the loss once, and then uses the replica again', async kind => {
  const db = kind === 'a new' ? await started() : survivor
  expect(await read(db.session(kept), 'kept')).toEqual([1, false])
  const first = db.session(lost)
  expect(await read(first, 'lost')).toEqual([0, true])
  const next = db.session(first.token())
  expect(await read(next, 'lost')).toEqual([0, false])
  await until(async () => (await read(next, 'lost')) && next.lastOutcome!.rung === 'replica', 'the replica serves')
})

test("with lostWrites: 'error' one read fails, also after a new write", async () => {
  const session = (await started({ lostWrites: 'error' })).session(lost)
  await session.query(SAVE, ['new'])
  await expect(read(session, 'lost')).rejects.toMatchObject({ name: 'LostWriteError', verdict: 'possibly-lost' })
  expect(await read(session, 'new')).toEqual([1, false])
})

test('a token store forgets the lost position once the loss has been reported', async () => {
  const ann = () => read(survivor.session(undefined, { user: 'ann' }), 'lost')
  expect(await ann()).toEqual([0, true])
  expect(await ann()).toEqual([0, false])
})

test('the proxy warns its client once', async () => {
  const proxy = await proxyOf({ nodes: cluster.urls, secret: SECRET, waitForCatalog: true })
  const client = await clientOf(proxy.url)
  const notices: unknown[] = []
  client.on('notice', ({ message }) => notices.push(message))
  await client.query(`SET tidemark.token = '${lost}'`)
  await untilOnReplica(client)
  expect(notices).toEqual([expect.stringContaining('may have been lost')])
})
