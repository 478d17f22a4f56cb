/** Rule 7 on a real cluster: limits make reads wait for their turn, and nobody takes everybody's. */
import { setMaxListeners } from 'node:events'
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import type { PostgresSession, Tidemark } from '../../../src/engines/postgres/index.ts'
import { tokenExchange } from '../../../src/http/index.ts'
import { fastest, primary, replica } from '../../../src/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { openDatabase, openWaiting, until } from '../../support/database.ts'
import { lock, untilBlocked } from '../../support/locks.ts'

let cluster: Cluster
let db: Tidemark
const READ = 'SELECT count(*)::int AS n FROM notes'

beforeAll(async () => {
  cluster = await startCluster({ replicas: 2 })
  await cluster.query('primary', 'CREATE TABLE notes (body text)')
  await cluster.caughtUp()
  db = await openWaiting(cluster, { connectTimeoutMs: 25_000 })
})
afterAll(async () => {
  await db?.close()
  await cluster?.close()
})

test('a thousand users sign in at once on new devices: none is refused, and replicas serve them', async () => {
  const sessions = Array.from({ length: 1_000 }, (_, i) => db.session(undefined, { user: `user ${i}` }))
  await Promise.all(sessions.map(session => session.query(READ)))
  const outcomes = sessions.map(({ lastOutcome }) => lastOutcome!)
  expect(new Set(outcomes.map(({ guarantee }) => guarantee))).toEqual(new Set(['read-your-writes']))
  // On a busy machine, such a burst lasts long enough to count as an overload.
  expect(outcomes.filter(({ node, reason }) => node === 'primary' && reason !== 'replica-overloaded').length).toBeLessThan(50)
})

test('what a user has written elsewhere is there at once on a new device', async () => {
  for (let i = 0; i < 20; i++) {
    const written = await db.session(undefined, { user: 'ann' }).query('INSERT INTO notes VALUES ($1) RETURNING body', [`${i}`])
    const there = db.session(undefined, { user: 'ann' })
    const { rows } = await there.query('SELECT body FROM notes WHERE body = $1', [`${i}`])
    expect([rows, there.lastOutcome!.guarantee]).toEqual([written.rows, 'read-your-writes'])
  }
})

test('a client that floods the primary delays only itself', async () => {
  const ladder = [primary({ maxInFlight: 6 })]
  const flood = new AbortController()
  setMaxListeners(0, flood.signal)
  const sleeping = `SELECT count(*)::int AS n FROM pg_stat_activity WHERE state = 'active' AND query = 'SELECT pg_sleep(60)'`
  const reads = Array.from({ length: 80 }, () =>
    db.session(undefined, { address: '192.0.2.7' }).query('SELECT pg_sleep(60)', [], { ladder, signal: flood.signal }),
  )
  const ended = Promise.allSettled(reads)
  await until(async () => (await cluster.query<{ n: number }>('primary', sleeping))[0]!.n === 3, 'the flood has its half')
  const authors = Array.from({ length: 15 }, (_, i) => db.session(undefined, { user: `author ${i}` }))
  await Promise.all(authors.map(session => session.query(READ, [], { ladder })))
  expect(new Set(authors.map(({ lastOutcome }) => lastOutcome!.node))).toEqual(new Set(['primary']))
  expect(await cluster.query('primary', sleeping)).toEqual([{ n: 3 }])
  flood.abort()
  await ended
})

test('with floodPerSecond a client that floods is slowed down, and a warning is logged', async () => {
  const warnings: string[] = []
  // On a busy machine, the flood also overloads the replicas.
  const warn = (line: string) => line.includes('is overloaded') || warnings.push(line)
  await using own = await openWaiting(cluster, { floodPerSecond: 200, logger: { warn } })
  const open = tokenExchange(own)
  const stop = new AbortController()
  const keepQuerying = async (address: string) => {
    while (!stop.signal.aborted) await open(new Headers(), { address }).session.query('SELECT pg_sleep(0.002)')
  }
  // With more visitors than connections, the turns at the pool would already hold the flood below its limit.
  const querying = Array.from({ length: 100 }, (_, i) => keepQuerying(i < 4 ? `visitor ${i}` : 'flood'))
  try {
    await until(() => warnings.length > 0, 'a caller is slowed down')
  } finally {
    stop.abort()
    await Promise.all(querying)
  }
  expect(warnings).toEqual([expect.stringMatching(/^"address flood" keeps \d+ requests waiting/)])
})

test('a replica that is too far behind serves no reads; if all are, the freshest one serves, and the outcome says so', async () => {
  const ladder = [replica({ maxLagMs: 300 })]
  const served = async () => {
    const reader = db.session()
    for (let i = 0; i < 10; i++) await reader.query(READ, [], { ladder })
    return reader.lastOutcome
  }
  const write = () => db.session().query('INSERT INTO notes VALUES ($1)', ['news'])
  await cluster.pause('replica-1')
  await write()
  const lagMs = () => db.status().find(({ node }) => node === 'replica-1')?.stalenessMs ?? 0
  await until(() => lagMs() > 1_000, 'replica-1 is behind')
  // On a busy machine, the last poll of a healthy replica may be older than the limit, too.
  await expect.poll(served).toMatchObject({ node: 'replica-2', tooOld: false })
  await cluster.pause('replica-2')
  await write()
  await until(async () => (await served())?.tooOld === true, 'both are too far behind')
  expect(await served()).toMatchObject({ node: 'replica-2', rung: 'replica' })
  await cluster.resume('replica-1')
  await cluster.resume('replica-2')
})

describe('while replicas are paused, and reads on the primary are slow', () => {
  const NAP = 'SELECT pg_sleep(60)'
  let narrow: Tidemark
  let token: string
  let flood: AbortController

  beforeAll(async () => {
    for (const name of cluster.replicas) await cluster.pause(name)
    // No read gives up while the test looks at it, however busy the machine is.
    narrow = await openWaiting(cluster, { pool: { max: 4 }, ladder: [fastest({ turnMs: 60_000 })] })
    const author = narrow.session()
    await author.query('INSERT INTO notes VALUES ($1)', ['only on the primary'])
    token = author.token()!
  })
  beforeEach(() => {
    flood = new AbortController()
    setMaxListeners(0, flood.signal)
  })
  afterAll(async () => {
    await narrow?.close()
    for (const name of cluster.replicas) await cluster.resume(name)
  })

  /** By as many callers as there are sessions. Tells how many have ended. */
  const sleep = (sessions: readonly ReturnType<Tidemark['session']>[]) => {
    const naps = { ended: 0, all: Promise.resolve<unknown>(undefined) }
    const nap = (session: (typeof sessions)[number]) =>
      session.query(NAP, [], { signal: flood.signal }).finally(() => {
        naps.ended++
      })
    naps.all = Promise.allSettled(sessions.map(nap))
    return naps
  }
  const sleeping = async () => {
    const text = `SELECT 1 FROM pg_stat_activity WHERE state = 'active' AND query = '${NAP}'`
    return (await cluster.query('primary', text)).length
  }

  test('a write does not wait for any of them', async () => {
    const naps = sleep(Array.from({ length: 64 }, () => narrow.session(token)))
    await until(async () => (await sleeping()) >= 3, 'they have all connections that they may have')
    await narrow.session().query('INSERT INTO notes VALUES ($1)', ['meanwhile'])
    await narrow.session().transaction(transaction => transaction.query('INSERT INTO notes VALUES ($1)', ['meanwhile']))
    expect([naps.ended, await sleeping()]).toEqual([0, 3])
    flood.abort()
    await naps.all
  })

  test.each([true, false])('a transaction may wait for a read of its own session: { readOnly: %s }', async readOnly => {
    const pair = await openWaiting(cluster, { pool: { max: 2 } })
    try {
      const session = pair.session(token)
      await session.transaction(
        async transaction => {
          await transaction.query(READ)
          await session.query(READ, [], { signal: flood.signal })
          expect(session.lastOutcome).toMatchObject({ node: 'primary', guarantee: 'read-your-writes' })
        },
        { readOnly },
      )
    } finally {
      await pair.close()
    }
  })

  test('one caller cannot take all connections', async () => {
    const eve = narrow.session(token)
    const naps = sleep(Array.from({ length: 64 }, () => eve))
    await until(async () => (await sleeping()) >= 2, 'she has what she may have')
    const ann = narrow.session(token)
    await ann.query(READ)
    expect(ann.lastOutcome).toMatchObject({ node: 'primary', guarantee: 'read-your-writes' })
    expect([naps.ended, await sleeping()]).toEqual([0, 2])
    flood.abort()
    await naps.all
  })
})

describe('while the only connection to the primary is in use', () => {
  const WRITE = 'INSERT INTO notes VALUES ($1)'

  test.each<[string, (session: PostgresSession, of: Tidemark) => Promise<unknown>]>([
    ['writes', session => session.query(WRITE, ['flood'])],
    ['writes through db.pool', (session, { pool }) => session.run(() => pool.query(WRITE, ['flood']))],
    ['transactions', session => session.transaction(transaction => transaction.query(WRITE, ['flood']))],
  ])("another user waits for one of a client's many %s, not for all", async (_, write) => {
    await using single = await openWaiting(cluster, { pool: { max: 1 }, connectTimeoutMs: 25_000 })
    const holder = await single.pool.connect()
    const ended: (number | string)[] = []
    const numbers = Array.from({ length: 40 }, (_, i) => i)
    const flood = numbers.map(i => write(single.session(undefined, { address: '192.0.2.7' }), single).then(() => ended.push(i)))
    await until(() => single.pool.waitingCount === 40, 'the flood waits')
    const ann = write(single.session(undefined, { user: 'ann' }), single).then(() => ended.push('ann'))
    await until(() => single.pool.waitingCount === 41, 'Ann waits')
    holder.release()
    await Promise.all([...flood, ann])
    expect(ended).toEqual([0, 'ann', ...numbers.slice(1)])
  })

  test("all of a client's writes end at their deadline, are never sent, and keep no connection", async () => {
    await using single = await openWaiting(cluster, { pool: { max: 1 }, connectTimeoutMs: 2_000 })
    const holder = await single.pool.connect()
    const eve = single.session()
    // If each deadline began only with its turn, this would take longer than the test may.
    const writes = Array.from({ length: 40 }, () => eve.query(WRITE, ['too late']).catch(error => error.message))
    expect(new Set(await Promise.all(writes))).toEqual(new Set(['timeout exceeded when trying to connect']))
    holder.release()
    expect((await eve.query(`DELETE FROM notes WHERE body = 'too late'`)).rowCount).toBe(0)
    expect(single.pool.waitingCount).toBe(0)
  })
})

test("while one of a caller's connections is still opening, its other writes use a connection that becomes free", async () => {
  let opening: Promise<void> | undefined
  const pool = { max: 2, onConnect: () => opening }
  await using pair = await openWaiting(cluster, { pool })
  const holder = await pair.pool.connect()
  let open = () => {}
  opening = new Promise(resolve => {
    open = resolve
  })
  const session = pair.session()
  const [first, second] = [1, 2].map(() => session.query('INSERT INTO notes VALUES ($1)', ['in turn']))
  await until(() => pair.pool.waitingCount === 1, 'the second write waits')
  holder.release()
  expect((await second!.finally(open)).rowCount).toBe(1)
  await first
})

describe('an author who comes just behind 80 statements of one address', () => {
  /** How many of the 80 reach the ladder before the author's read. */
  async function aheadOfAuthor(sessionOf: () => PostgresSession): Promise<number> {
    const order: string[] = []
    const noting = (who: string) => ({ ladder: [{ name: who, fenced: true, step: () => void order.push(who) }, primary()] })
    const author = () => db.session(undefined, { address: '192.0.2.1' })
    await author().query(READ)
    const flood = Array.from({ length: 80 }, () => sessionOf().query(READ, [], noting('flood')))
    await Promise.all([...flood, author().query(READ, [], noting('author'))])
    return order.indexOf('author')
  }
  const flooding = () => db.session(undefined, { address: '192.0.2.7' })

  test('overtakes most of them if they are 80 requests', async () => {
    expect(await aheadOfAuthor(flooding)).toBe(8)
  })

  test('overtakes none if they are one request', async () => {
    const session = flooding()
    expect(await aheadOfAuthor(() => session)).toBe(80)
  })
})

describe('close()', () => {
  test("lets a caller's burst of writes use the free connections", async () => {
    const closing = await openWaiting(cluster, { pool: { max: 20 } })
    const clients = await Promise.all(Array.from({ length: 20 }, () => closing.pool.connect()))
    for (const client of clients) client.release()
    const write = (user: string) => closing.session(undefined, { user }).query('INSERT INTO notes VALUES ($1)', ['last'])
    await write('ann')
    const writes = Promise.allSettled(Array.from({ length: 20 }, () => write('bob')))
    await closing.close()
    expect((await writes).filter(({ status }) => status === 'rejected')).toEqual([])
  })

  test("fails a read that waits for its turn with the driver's error, not as an outage", async () => {
    const closing = await openWaiting(cluster, { ladder: [primary({ maxInFlight: 1 })] })
    const count = () => closing.eventual.query(READ)
    await count()
    const [running, waiting] = [count(), count().catch(error => error.message)]
    await closing.close()
    expect([(await running).rowCount, await waiting]).toEqual([1, 'Cannot use a pool after calling end on the pool'])
  })

  test("fails the statements in a full pool's queue with the driver's error, not as a timeout", async () => {
    const servers = { cluster, engine: 'postgres' } as const
    const nodes = [{ name: 'primary', url: cluster.url('primary') }]
    const closing = await openDatabase(cluster, { guarantee: 'latest', nodes, pool: { max: 2 } })
    const send = (text: string) => closing.pool.query(text).catch(error => error.message)
    const writes = ["INSERT INTO notes VALUES ('first')", "INSERT INTO notes VALUES ('second')"]
    const late = [READ, READ, "INSERT INTO notes VALUES ('late')"]

    const unlock = await lock(servers, 'notes')
    try {
      for (const text of writes) void send(text)
      await untilBlocked(servers, writes)
      const queued = Promise.all(late.map(send))
      await until(() => closing.pool.waitingCount === late.length, 'the statements have queued')

      void closing.close()
      expect(await queued).toEqual(late.map(() => 'Cannot use a pool after calling end on the pool'))
    } finally {
      await unlock()
      await closing.close()
    }
  })
})
