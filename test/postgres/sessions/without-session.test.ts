/** Writes that no token covers reach the operator's log. */
import { sql } from 'drizzle-orm'
import { drizzle } from 'drizzle-orm/node-postgres'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { NoSessionError, type TidemarkConfig, tidemark } from '../../../src/engines/postgres/index.ts'
import { tokenExchange } from '../../../src/http/exchange.ts'
import { primary } from '../../../src/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'

const WRITE = "insert into notes values ('private words')"
let cluster: Cluster

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1 })
  await cluster.query('primary', 'create table notes (text text)')
  await cluster.caughtUp()
})
afterAll(() => cluster?.close())

async function open(config: Partial<TidemarkConfig> = {}) {
  const lines: string[] = []
  const warn = (line: string) => void (/without a session|no token/.test(line) && lines.push(line))
  const nodes = { primary: cluster.url('primary'), replicas: [cluster.url('replica-1')] }
  const db = await tidemark({
    guarantee: 'read-your-writes',
    ...nodes,
    secret: 'a secret for tests only',
    logger: { warn },
    ...config,
  })
  onTestFinished(() => db.close())
  return { db, lines }
}

test('a write without a session is logged once for each place, when the process uses sessions', async () => {
  const { db, lines } = await open()
  await db.pool.query(WRITE)
  expect(lines).toEqual([])

  await db.session().run(() => db.pool.query(WRITE))
  const client = await db.pool.connect()
  for (let round = 0; round < 2; round++) {
    await db.pool.query(WRITE)
    await client.query(WRITE)
    await drizzle({ client: db.pool }).transaction(async tx => void (await tx.execute(sql.raw(WRITE))))
    await db.pool.query('select * from notes')
    await db.pool.query('create table if not exists other ()')
  }
  client.release()
  const beginning = /^a write without a session \(insert into notes …\)/
  const placed = new RegExp(String.raw`${beginning.source} at .+without-session\.test\.ts:\d+:\d+: `)
  // Drizzle starts a query from its `then`, where the stack has no frame of the application.
  expect(lines).toEqual([placed, placed, beginning].map(line => expect.stringMatching(line)))
})

test('a frequent write stops costing a stack trace, and hides no other write to its table', async () => {
  const { db, lines } = await open()
  db.session()
  const write = (value: number) => db.pool.query(`insert into notes values ('${value}')`)
  for (let value = 0; value < 30; value++) await write(value)

  const { prepareStackTrace } = Error
  let stacks = 0
  Error.prepareStackTrace = () => stacks++
  const written = write(30)
  Error.prepareStackTrace = prepareStackTrace
  await written
  await db.pool.query("insert into notes (text) values ('other')")

  expect(stacks).toBe(0)
  expect(lines).toHaveLength(2)
})

test('with one server, where the driver sends the statement later, the place is known too', async () => {
  const { db, lines } = await open({ replicas: [] })
  db.session()
  await db.pool.query(WRITE)
  expect(lines).toEqual([expect.stringContaining('without-session.test.ts')])
  const { db: strict } = await open({ replicas: [], writesWithoutSession: 'error' })
  await expect(strict.pool.query(WRITE)).rejects.toMatchObject({ place: expect.stringContaining('without-session.test.ts') })
})

test("with 'error' it is refused, and db.background says that it is meant", async () => {
  const { db } = await open({ writesWithoutSession: 'error' })
  const write = "insert into notes values ('job')"
  const client = await db.pool.connect()
  await expect(client.query(write)).rejects.toThrow(NoSessionError)
  client.release()
  await expect(db.pool.query(write)).rejects.toMatchObject({ place: expect.stringContaining('without-session.test.ts') })

  const session = db.session()
  await session.run(async () => {
    await db.background.run(() => drizzle({ client: db.pool }).execute(sql.raw(write)))
    await db.background.pool.query(write)
  })
  expect(session.changed).toBe(false)
  expect((await db.background.pool.query("select from notes where text = 'job'")).rowCount).toBe(2)
})

test("with 'error' a migration may still define a temporary function", async () => {
  const { db } = await open({ writesWithoutSession: 'error' })
  const client = await db.pool.connect()
  const created = client.query("create function pg_temp.one() returns int language sql as 'select 1'")
  const { command } = await created.finally(() => client.release())
  expect(command).toBe('CREATE')
})

test.each<Partial<TidemarkConfig>>([{ writesWithoutSession: 'allow' }, { guarantee: 'latest' }])(
  'with %j it is not',
  async config => {
    const { db, lines } = await open(config)
    db.session(undefined, { guarantee: 'read-your-writes' })
    await db.pool.query(WRITE)
    expect(lines).toEqual([])
  },
)

test('a write after the headers is one line for many requests, and a read on the primary is none, even its first run', async () => {
  const { db, lines } = await open({ ladder: [primary()] })
  const afterHeaders = (url: string, text: string) => {
    const exchange = tokenExchange(db)(new Headers(), { user: 'ann', method: 'GET', url })
    exchange.apply(new Headers())
    return exchange.session.run(() => db.pool.query(text))
  }
  for (let round = 0; round < 3; round++) {
    await afterHeaders('/read', 'select * from notes /* tidemark: primary */')
    await afterHeaders('/write', WRITE)
  }
  expect(lines).toEqual([expect.stringMatching(/^GET \/write wrote after the headers/)])
})
