/** The recipes of docs/recipes/jobs.md, with pg-boss on connections of its own. Each job runs while the replica lacks its row. */
import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import express from 'express'
import pg from 'pg'
import { PgBoss, type Job as QueuedJob } from 'pg-boss'
import { startProxy } from 'tidemark/proxy'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { tidemark } from '../../src/engines/postgres/index.ts'
import { readYourWrites } from '../../src/http/express.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { SECRET } from '../support/database.ts'

interface Job {
  readonly id: number
  readonly token?: string | undefined
}
type Handler = (job: Job) => Promise<boolean>

const QUEUE = 'orders'
/** The greatest bound, so that the request's COMMIT still waits while its job runs. */
const commitWaitMs = 10_000
const PATIENCE = { timeout: 60_000 }

let cluster: Cluster
let queue: PgBoss
let config: { primary: string; replicas: string[]; logger: { warn(): void } }
let orders = 0

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1 })
  config = { primary: cluster.url('primary'), replicas: [cluster.url('replica-1')], logger: { warn() {} } }
  await cluster.query('primary', 'create table orders (id int primary key)')
  queue = await new PgBoss({ connectionString: config.primary, supervise: false, schedule: false }).start()
  await queue.createQueue(QUEUE)
})
afterAll(async () => {
  await queue?.stop({ graceful: false })
  await cluster?.close()
})

const finds = async (pool: pg.Pool, { id }: Job) => (await pool.query('select from orders where id = $1', [id])).rowCount === 1

/** Stores an order and its job in one transaction. */
async function order(pool: pg.Pool, token?: () => string): Promise<void> {
  const id = ++orders
  const client = await pool.connect()
  try {
    await client.query('begin')
    await client.query('insert into orders values ($1)', [id])
    await queue.send(QUEUE, { id, token: token?.() }, { db: { executeSql: (text, values) => client.query(text, values) } })
    await client.query('commit')
  } finally {
    client.release()
  }
}

async function nextJob(): Promise<Job> {
  const jobs: QueuedJob<Job>[] = []
  await expect.poll(async () => jobs.push(...(await queue.fetch<Job>(QUEUE))), PATIENCE).toBe(1)
  return jobs[0]!.data
}

/**
 * Runs jobs until the control has missed three rows. The recipe must find every row. The first jobs may prove nothing, since
 * a new process reads from the primary.
 */
async function expectOnlyControlMisses(request: () => Promise<void>, recipe: Handler, control: Handler): Promise<void> {
  for (let missed = 0; missed < 3;) {
    await cluster.caughtUp()
    await Promise.all([control({ id: 0 }), recipe({ id: 0 })])
    await cluster.pause('replica-1')
    const work = async (job: Job) => ({ byControl: await control(job), byRecipe: await recipe(job) })
    const worked = nextJob().then(work)
    const [{ byControl, byRecipe }] = await Promise.all([worked.finally(() => cluster.resume('replica-1')), request()])
    expect(byRecipe).toBe(true)
    if (!byControl) missed++
  }
}

test('with sessions, a job finds its row without a session or with the token, but not in a new session', async () => {
  const open = () => tidemark({ ...config, guarantee: 'read-your-writes', secret: SECRET })
  const [web, db] = [await open(), await open()]
  onTestFinished(() => web.close().then(() => db.close()))
  const request = () => web.session().run(() => order(web.pool, () => web.currentSession!.token()))
  const handle: Handler = job => finds(db.pool, job)
  const control: Handler = job => db.session().run(() => handle(job))

  await expectOnlyControlMisses(request, job => db.background.run(() => handle(job)), control)
  await expectOnlyControlMisses(request, job => db.session(job.token).run(() => handle(job)), control)
})

test('with commit wait, a job finds its row unless it opens a session', async () => {
  const db = await tidemark({ ...config, guarantee: 'commit-wait', commitWaitMs })
  const worker = await tidemark({ ...config, guarantee: 'latest', commitWaitMs })
  const naive = await tidemark({ ...config, guarantee: 'commit-wait', commitWaitMs })
  for (const each of [db, worker, naive]) onTestFinished(() => each.close())
  const request = () => order(db.pool)
  const control: Handler = job => naive.session().run(() => finds(naive.pool, job))
  const inWebProcess: Handler = job => finds(db.pool, job)

  await expectOnlyControlMisses(request, job => finds(worker.pool, job), control)
  await expectOnlyControlMisses(request, inWebProcess, control)
})

test('in a web process, a job finds its row with latest, while requests read with commit wait', async () => {
  const db = await tidemark({ ...config, guarantee: 'latest', commitWaitMs })
  const middleware = readYourWrites(db, { guarantee: 'commit-wait' })
  const app = express().use(middleware)
  app.post('/', async (_req, res) => res.json(await order(db.pool).then(() => true)))
  app.get('/:id', async (req, res) => res.json(await finds(db.pool, { id: Number(req.params.id) })))
  const server = app.listen(0, '127.0.0.1')
  await once(server, 'listening')
  onTestFinished(() => new Promise(resolve => server.close(resolve)).then(() => db.close()))

  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`
  const request = async () => void (await (await fetch(url, { method: 'POST' })).json())
  // A page may miss the row until the COMMIT has returned, which shows that it does not read with `latest`.
  const page: Handler = async job => (await (await fetch(url + job.id)).json()) as boolean

  await expectOnlyControlMisses(request, job => finds(db.pool, job), page)
})

test('through the proxy, a job finds its row only with latest in its URL', async () => {
  const proxy = await startProxy({ ...config, guarantee: 'commit-wait', commitWaitMs })
  const poolWith = (search: string) =>
    new pg.Pool({ connectionString: Object.assign(new URL(proxy.url), { search }).href }).on('error', () => {})
  const [web, naive, worker] = [poolWith(''), poolWith(''), poolWith('?options=-c%20tidemark.guarantee%3Dlatest')]
  onTestFinished(() => Promise.all([web.end(), naive.end(), worker.end()]).then(() => proxy.close()))

  await expectOnlyControlMisses(
    () => order(web),
    job => finds(worker, job),
    job => finds(naive, job),
  )
})
