/** Real clients in other languages write through one proxy, and read through another. */
import { execFile } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { openProxy, type RunningProxy } from '../../src/proxy/open-proxy.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { keepFlushing } from './flushing.ts'

// The benchmarks are JavaScript without types, so the path is no literal.
const { CLIENTS, missing, Notes, PYTHON, SETTINGS, USERS } = await import(
  new URL('../../bench/clients/programs.mjs', import.meta.url).href
)

const REPLICA = 'replica-1'

let cluster: Cluster
let notes: InstanceType<typeof Notes>
let writer: RunningProxy
let reader: RunningProxy
/** Waits for the replica however long a busy machine takes. */
let patient: RunningProxy
let stopFlushing: () => Promise<void>

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1, settings: SETTINGS })
  notes = new Notes(cluster)
  await notes.create()
  stopFlushing = await keepFlushing(cluster.url('primary'))
  const limits = { pollTimeoutMs: 60_000, connectTimeoutMs: 60_000, loginTimeoutMs: 60_000 }
  const options = { nodes: cluster.urls, port: 0, users: USERS, logger: { warn() {} }, ...limits }
  writer = await openProxy(options)
  reader = await openProxy(options)
  patient = await openProxy({ ...options, waitMs: 3_600_000, waitForCatalog: true })
})

afterAll(async () => {
  await Promise.all([writer, reader, patient].map(proxy => proxy?.close()))
  await stopFlushing?.()
  await cluster?.close()
})

test.for(CLIENTS as string[])('%s misses no write, and the replica serves it once it has them', async (client, { skip }) => {
  const install = await missing(client)
  skip(install !== undefined, `SKIPPED: missing: ${client}; run: ${install}`)
  const ids = notes.newIds(20)
  await cluster.pause(REPLICA)
  try {
    expect(await notes.visit(client, { ids, writeUrl: writer.url, readUrl: reader.url })).toMatchObject({ missed: 0 })
    expect(await notes.visit(client, { ids, readUrl: cluster.url(REPLICA) })).toEqual({ missed: ids.length, replicaShare: 1 })
  } finally {
    await cluster.resume(REPLICA)
  }
  await cluster.caughtUp()
  const { missed, replicaShare } = await notes.visit(client, { ids, readUrl: patient.url })
  expect(missed).toBe(0)
  expect(replicaShare).toBeGreaterThanOrEqual(0.8)
})

test('the Django example of docs/proxy.md runs', async ({ skip }) => {
  skip(!existsSync(PYTHON), 'SKIPPED: missing: Django; run: npm run setup:servers')
  const program = readFileSync(join(import.meta.dirname, '..', '..', 'examples', 'photos.py'), 'utf8')
  const { stdout } = await promisify(execFile)(PYTHON, ['-c', program], { env: { DATABASE_URL: reader.url } })
  expect(stdout).toMatch(/^Sunset\n.*127\.0\.0\.1:\d+/)
})
