/** A request puts off its look-up in the token store. Jobs and inner requests still see the writes of the user's other devices. */
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { Tidemark } from '../../src/engines/postgres/index.ts'
import { TOKEN_HEADER, tokenExchange } from '../../src/http/index.ts'
import { memoryTokenStore } from '../../src/index.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { openDatabase, warm } from '../support/database.ts'

const WRITE = 'insert into notes values ($1)'
const READ = 'select id from notes where id = $1'
let cluster: Cluster
let db: Tidemark

const open = (method: string, user?: string, headers = {}) => tokenExchange(db)(new Headers(headers), { method, user })

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1 })
  await cluster.query('primary', 'create table notes (id int)')
  await cluster.caughtUp()
  db = await openDatabase(cluster, { store: memoryTokenStore() })
  await warm(db, 'select id from notes where id = 0')
  for (const user of ['ann', 'bob']) await open('POST', user).session.query(WRITE, [0])
  await cluster.caughtUp()
  await cluster.pause('replica-1')
})
afterAll(async () => {
  await db?.close()
  await cluster?.close()
})

test("an inner request gets the store's answer for the outer user, so a replica can serve it", async () => {
  const innerFinds = async (id: number, user: string | undefined) => {
    const { session } = open('GET', 'ann').session.run(() => open('GET'))
    if (user !== undefined) session.identify(user)
    return (await session.query(READ, [id])).rowCount === 1
  }
  await cluster.query('primary', 'insert into notes values (1)')
  for (const user of [undefined, 'ann']) await expect.poll(() => innerFinds(1, user)).toBe(false)
  await open('POST', 'ann').session.query(WRITE, [2])
  for (const user of [undefined, 'ann', 'bob']) expect(await innerFinds(2, user), user).toBe(true)
})

test("a job's token covers the user's other device", async () => {
  await open('POST', 'eve').session.query(WRITE, [3])
  const { session } = open('POST', 'eve')
  await session.query(READ, [3])
  for (const each of [session, session.fork()]) expect((await db.session(each.token()).query(READ, [3])).rowCount).toBe(1)
  await session.query(WRITE, [4], { scope: 'one' })
  expect((await db.session(session.token()).query(READ, [3], { scope: 'another' })).rowCount).toBe(1)
})

test('a token stays certain after a write, and for the client', async () => {
  const writers = [open('POST', 'joe').session, open('POST', 'joe').session]
  for (const session of writers) await session.query(WRITE, [5])
  const tokens = writers.map(session => session.token())
  const { headers } = open('GET', 'joe', { [TOKEN_HEADER]: tokens.join() }).respond(new Response())
  for (const token of [tokens[1]!, headers.get(TOKEN_HEADER)!])
    expect(db.session(token).history).toMatchObject({ uncertain: false, writes: writers[1]!.history.writes })
})
