/** Commit wait and tokens through the proxy. The replica is paused, so a held answer can come only after it is resumed. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { tidemark } from '../../src/engines/postgres/index.ts'
import { openProxy, type ProxyOptions, type RunningProxy } from '../../src/proxy/open-proxy.ts'
import * as wire from '../../src/proxy/wire/index.ts'
import { FLUSH, FRONT, query, SYNC } from '../../src/proxy/wire/index.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { keepFlushing } from './flushing.ts'
import { extended, RawClient } from './raw-client.ts'

const REPLICA = 'replica-1'
const SECRET = 'a secret of the tests, which is long enough'
const SCHEMA = `CREATE TABLE items (id int PRIMARY KEY); CREATE TABLE three AS SELECT generate_series(1, 3) AS n;
  CREATE TABLE late (id int UNIQUE DEFERRABLE INITIALLY DEFERRED);
  CREATE FUNCTION add_item(id int) RETURNS int LANGUAGE sql AS 'INSERT INTO items VALUES (id) RETURNING 1';
  CREATE PROCEDURE add_and_fail(id int) LANGUAGE plpgsql AS 'BEGIN INSERT INTO items VALUES (id); COMMIT; RAISE ''no''; END'`
const READ = 'select count(*) from three'
const add = (id: number) => `insert into items values (${id})`
const look = (id: number) => `select count(*) from items where id = ${id}`

let cluster: Cluster
let stopFlushing: () => Promise<void>
let ids = 0
let holds = 0
const countHold = () => holds++
beforeAll(() => subscribe('tidemark:acknowledged', countHold))
afterAll(() => void unsubscribe('tidemark:acknowledged', countHold))

const start = (options: Partial<ProxyOptions>) =>
  openProxy({ nodes: cluster.urls, port: 0, pollTimeoutMs: 30_000, waitForCatalog: true, logger: { warn() {} }, ...options })

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1, settings: { autovacuum: 'off' } })
  await cluster.query('primary', SCHEMA)
  await cluster.caughtUp()
  stopFlushing = await keepFlushing(cluster.url('primary'))
})
afterEach(() => (cluster.primary === REPLICA ? undefined : cluster.resume(REPLICA)))
afterAll(async () => {
  await stopFlushing?.()
  await cluster?.close()
})

async function pause(): Promise<void> {
  await cluster.caughtUp()
  await cluster.pause(REPLICA)
}

describe('commit wait', () => {
  const PATIENT = { guarantee: 'commit-wait', commitWaitMs: 10_000 } as const
  let proxy: RunningProxy
  beforeAll(async () => {
    proxy = await start(PATIENT)
  })
  afterAll(() => proxy?.close())

  const committed = (id: number) => expect.poll(() => cluster.query('primary', look(id))).toEqual([{ count: '1' }])

  /** Resolves to the answer, and whether it came while the replica was paused. `meanwhile` runs after the commit. */
  async function held(answer: Promise<string[]>, id: number, meanwhile?: () => unknown) {
    let isPaused = true
    const noted = answer.then(lines => ({ last: lines.at(-1), isEarly: isPaused }))
    await committed(id)
    await meanwhile?.()
    // An answer that is not held would overtake these.
    for (let round = 0; round < 3; round++) await cluster.query('primary', 'select')
    isPaused = false
    await cluster.resume(REPLICA)
    return noted
  }

  test.each<[string, (id: number) => string[], (id: number) => Buffer[], string]>([
    ['a write without BEGIN', () => [], id => [query(add(id))], 'C INSERT 0 1'],
    ['a write by the extended protocol', () => [], id => [...extended(add(id)), SYNC], 'C INSERT 0 1'],
    ['COMMIT', id => ['begin', add(id)], () => [query('commit')], 'C COMMIT'],
    ['COMMIT before Flush', id => ['begin', add(id)], () => [...extended('commit'), FLUSH], 'C COMMIT'],
    ['COMMIT AND CHAIN', id => ['begin', add(id)], () => [query('commit and chain')], 'C COMMIT'],
    ['a function in a SELECT', () => [], id => [query(`select add_item(${id})`)], 'C SELECT 1'],
    [
      'a cursor that writes',
      () => [],
      id => [query(`declare c cursor with hold for select add_item(${id})`)],
      'C DECLARE CURSOR',
    ],
    ['a procedure that fails behind its commit', () => [], id => [query(`call add_and_fail(${id})`)], 'E ERROR P0001'],
    // No ReadyForQuery follows, whose hold would cover the error.
    ['an error before Flush', () => [], id => [...extended(`call add_and_fail(${id})`), FLUSH], 'E ERROR P0001'],
    [
      'COPY',
      () => [],
      id => [query('copy items from stdin'), wire.message(FRONT.copyData, `${id}\n`), wire.message(FRONT.copyDone)],
      'C COPY 1',
    ],
  ])('holds the answer to %s', async (_, before, messages, last) => {
    const [client, id] = [await RawClient.open(proxy.url), ++ids]
    await pause()
    const earlier = holds
    for (const text of before(id)) await client.value(text)
    expect(holds).toBe(earlier)
    client.send(...messages(id))
    expect(await held(client.until('CE'), id)).toEqual({ last, isEarly: false })
  })

  test('holds no statement that only changes its session', async () => {
    const client = await RawClient.open(proxy.url)
    const earlier = holds
    await client.value("select set_config('app.tenant', '7', false)")
    await client.value('select pg_advisory_unlock_all(); close all; unlisten *; reset all')
    expect(holds).toBe(earlier)
    await client.value(`select set_config('app.tenant', add_item(${++ids})::text, false)`)
    expect(holds).toBe(earlier + 1)
  })

  test('a replica that is behind can serve after a statement that only changes its session', async () => {
    const client = await RawClient.open(proxy.url)
    const page = async () => {
      await cluster.resume(REPLICA)
      await client.read(READ)
      await pause()
      await cluster.query('primary', add(++ids))
      await client.value("select set_config('app.tenant', '7', false)")
      return client.read(READ)
    }
    // That takes a position from before the insert. The proxy keeps none until it has admitted the replica.
    await expect.poll(page).toBe('3 from the replica')
  })

  test('holds no plain read while the catalog is not certain', async () => {
    const client = await RawClient.open(proxy.url)
    await expect.poll(() => client.read(look(0))).toBe('0 from the replica')
    await client.value('create table unrelated ()')
    const earlier = holds
    for (const text of ['begin isolation level repeatable read', look(0), 'commit']) await client.value(text)
    expect(holds).toBe(earlier)
  })

  test("holds a duplicate key and a notification, which reveal another client's commit", async () => {
    const [writer, listener, id] = [await RawClient.open(proxy.url), await RawClient.open(proxy.url), ++ids]
    await listener.value('listen news')
    await pause()
    await cluster.query('primary', `${add(id)}; notify news`)
    writer.send(query(add(id)))
    const first = Promise.race([writer.until('E'), listener.until('A')])
    expect(await held(first, id)).toMatchObject({ isEarly: false })
  })

  test('holds LISTEN, which brings no notification of an earlier commit', async () => {
    const [listener, id] = [await RawClient.open(proxy.url), ++ids]
    await expect.poll(() => listener.read(look(id))).toBe('0 from the replica')
    await pause()
    await cluster.query('primary', `${add(id)}; notify news`)
    listener.send(query('listen news'))
    expect(await held(listener.until('C'), id)).toEqual({ last: 'C LISTEN', isEarly: false })
  })

  test.each([1, 2_000])('holds the %i rows that a write returns', async count => {
    const [client, id] = [await RawClient.open(proxy.url), ++ids]
    await pause()
    client.send(query(`with added as (${add(id)}) select generate_series(1, ${count})`))
    expect(await held(client.until('D'), id)).toEqual({ last: 'D 1', isEarly: false })
  })

  test('holds an error at COMMIT', async () => {
    const [client, id] = [await RawClient.open(proxy.url), ++ids]
    await pause()
    await cluster.query('primary', `${add(id)}; insert into late values (${id})`)
    for (const text of ['begin', `insert into late values (${id})`]) await client.value(text)
    // Without Sync, no ReadyForQuery comes with the error.
    client.send(...extended('commit'), FLUSH)
    expect(await held(client.until('E'), id)).toEqual({ last: 'E ERROR 23505', isEarly: false })
  })

  test('SET LOCAL skips the wait for one transaction, whose client still sees its write', async () => {
    const [client, id] = [await RawClient.open(proxy.url), ++ids]
    await expect.poll(() => client.read(look(id))).toBe('0 from the replica')
    await pause()
    const earlier = holds
    for (const text of ['begin', 'set local tidemark.commit_wait = off', add(id), 'commit']) await client.value(text)
    expect(holds).toBe(earlier)
    expect(await client.read(look(id))).toBe('1 from the primary')
    client.send(query(add(++ids)))
    expect(await held(client.until('C'), ids)).toEqual({ last: 'C INSERT 0 1', isEarly: false })
  })

  test('neither a cancel request nor a stop ends the hold, or makes the write fail', async () => {
    const own = await start(PATIENT)
    const [client, id] = [await RawClient.open(own.url), ++ids]
    await pause()
    client.send(query(add(id)))
    let closed: Promise<void> | undefined
    const disturb = async () => {
      await expect.poll(() => own.db.waiting).toBe(1)
      await client.server.cancel()
      closed = own.close()
    }
    expect(await held(client.until('CE'), id, disturb)).toEqual({ last: 'C INSERT 0 1', isEarly: false })
    await closed
  })

  test('a read behind a write in one pipeline sees it', async () => {
    const [client, id] = [await RawClient.open(proxy.url), ++ids]
    await expect.poll(() => client.read(look(id))).toBe('0 from the replica')
    await pause()
    client.send(query(add(id)), query(look(id)))
    expect(await held(client.until('D'), id)).toEqual({ last: 'D 1', isEarly: false })
  })

  test('reads, settings and a job that has turned it off do not wait', async () => {
    const client = await RawClient.open(proxy.url)
    await expect.poll(() => client.read(READ)).toBe('3 from the replica')
    await pause()
    const earlier = holds
    for (const text of ['select 1', "set timezone = 'UTC'", 'begin isolation level repeatable read', READ, 'commit'])
      await client.value(text)
    for (const text of ['set tidemark.commit_wait = off', add(++ids), 'reset tidemark.commit_wait']) await client.value(text)
    expect(holds).toBe(earlier)
    await client.value("set tidemark.guarantee = 'latest'")
    expect(await client.read(look(ids))).toBe('1 from the primary')
    client.send(query(add(++ids)))
    expect(await held(client.until('C'), ids)).toEqual({ last: 'C INSERT 0 1', isEarly: false })
  })

  /** Until the returned function is called, the client's session on the primary answers nothing, like one that is far away. */
  function stopSession({ server: { processId } }: RawClient): () => void {
    const resume = () => void process.kill(processId, 'SIGCONT')
    process.kill(processId, 'SIGSTOP')
    onTestFinished(resume)
    return resume
  }

  async function readInTransaction(client: RawClient): Promise<string> {
    await client.value('begin')
    const answer = await client.read(READ)
    expect(await client.query('commit')).toEqual(['C COMMIT', 'Z I'])
    return answer
  }

  test('transactions that only read do not wait for the primary, and a later one commits or rolls back as a whole', async () => {
    const [client, id] = [await RawClient.open(proxy.url), ++ids]
    await expect.poll(() => readInTransaction(client)).toBe('3 from the replica')
    const resume = stopSession(client)

    for (let page = 0; page < 3; page++) expect(await readInTransaction(client)).toBe('3 from the replica')
    for (const text of ['begin', READ]) await client.value(text)
    const written = client.query(add(id))
    resume()

    expect(await written).toEqual(['C INSERT 0 1', 'Z T'])
    expect(await client.query('rollback')).toEqual(['C ROLLBACK', 'Z I'])
    expect(await cluster.query('primary', look(id))).toEqual([{ count: '0' }])
  })

  test("a transaction's now() dates from its first read, and not from its first statement on the primary", async () => {
    const client = await RawClient.open(proxy.url)
    await expect.poll(() => readInTransaction(client)).toBe('3 from the replica')
    const state = () => cluster.query('primary', 'select state from pg_stat_activity where pid = $1', [client.server.processId])
    await expect.poll(state).toEqual([{ state: 'idle' }])

    for (const text of ['begin', READ]) await client.value(text)
    await expect.poll(state).toEqual([{ state: 'idle in transaction' }])
    const [later] = await cluster.query('primary', 'select now()::text')

    expect(await client.value(`select now() < '${later!.now}'`)).toBe('t')
  })

  test('a transaction that has read on the primary does not go back in time', async () => {
    const [client, id] = [await RawClient.open(proxy.url), ++ids]
    await expect.poll(() => client.read(look(id))).toBe('0 from the replica')
    await pause()
    await cluster.query('primary', add(id))
    await client.value('begin read only')
    expect(await client.value(`/* tidemark: primary */ ${look(id)}`)).toBe('1')
    expect(await client.value(look(id))).toBe('1')
  })

  test('with more lag than the bound, another proxy reads the write from the primary', async () => {
    const hasty = { guarantee: 'commit-wait', commitWaitMs: 500 } as const
    const [one, other] = await Promise.all([start(hasty), start(hasty)])
    onTestFinished(async () => void (await Promise.all([one.close(), other.close()])))
    const [writer, reader, id] = [await RawClient.open(one.url), await RawClient.open(other.url), ++ids]
    await expect.poll(() => reader.read(look(id))).toBe('0 from the replica')
    await pause()
    await reader.value(look(id))
    await writer.value(add(id))
    expect(await reader.read(look(id))).toBe('1 from the primary')
  })
})

test.each(['plain', 'balanced'])('a client returns from the primary to a %s replica only when that has as much', async kind => {
  const servers = { nodes: [cluster.url('primary')], balanced: [cluster.url(REPLICA)] }
  const own = await start({ guarantee: 'commit-wait', commitWaitMs: 10_000, ...(kind === 'balanced' && servers) })
  onTestFinished(() => own.close())
  const client = await RawClient.open(own.url)
  // Until a proxy has admitted the replica, its reads are `latest`, and could not go back anyway.
  const readBehindOutsider = async () => {
    await cluster.resume(REPLICA)
    await expect.poll(() => client.read(look(0))).toBe('0 from the replica')
    await pause()
    await cluster.query('primary', add(++ids))
    return client.read(look(ids))
  }
  await expect.poll(readBehindOutsider).toBe('0 from the replica')
  const id = ids
  await client.value(`/* tidemark: primary */ ${look(id)}`)
  expect(await client.read(look(id))).toBe('1 from the primary')
  await cluster.resume(REPLICA)
  await expect.poll(() => client.read(look(id))).toBe('1 from the replica')
})

describe('tokens', () => {
  let proxy: RunningProxy
  beforeAll(async () => {
    proxy = await start({ secret: SECRET, waitMs: 0 })
  })
  afterAll(() => proxy?.close())

  async function withToken(token: string | undefined): Promise<RawClient> {
    const client = await RawClient.open(proxy.url)
    await client.value(`set tidemark.token = '${token}'`)
    return client
  }

  test("fence the reads of their connection by its own writes, and by the library's", async () => {
    const db = await tidemark({ waitForCatalog: true, nodes: cluster.urls, secret: SECRET, logger: { warn() {} } })
    onTestFinished(() => db.close())
    const [author, stranger, id] = [await withToken('none'), await withToken('none'), ++ids]
    await expect.poll(() => author.read(look(id))).toBe('0 from the replica')
    expect(await author.value('show tidemark.token')).toBe('none')
    await pause()
    expect(await author.query(add(id))).toEqual([expect.stringMatching(/^S tidemark.token \S{20}/), 'C INSERT 0 1', 'Z I'])
    expect(await author.read(look(id))).toBe('1 from the primary')
    await expect.poll(() => stranger.read(look(id))).toBe('0 from the replica')
    const token = await author.value('show tidemark.token')
    expect((await db.session(token).query(look(id))).rows).toEqual([{ count: '1' }])

    const session = db.session()
    await session.query(add(++ids))
    await cluster.resume(REPLICA)
    const joined = await withToken(`forged, ${token},${session.token()}`)
    expect(await joined.value(look(ids))).toBe('1')
    await expect.poll(() => joined.read(look(ids))).toBe('1 from the replica')
    expect(await (await withToken(token)).value('show tidemark.token')).toBe(token)
  })

  test.each(['reset tidemark.token', 'reset all', 'discard all', "set timezone = 'UTC';set tidemark.token='';", 'begin'])(
    'give way to the default guarantee after %s',
    async text => {
      const [client, id] = [await withToken('none'), ++ids]
      await pause()
      await cluster.query('primary', add(id))
      await expect.poll(() => client.read(look(id))).toBe('0 from the replica')
      await client.value(text)
      expect(await client.read(look(id))).toBe('1 from the primary')
    },
  )

  test('give way to a latest that the client has set', async () => {
    const [client, id] = [await withToken('none'), ++ids]
    await expect.poll(() => client.read(look(id))).toBe('0 from the replica')
    await pause()
    await cluster.query('primary', add(id))
    await client.value("set tidemark.guarantee = 'latest'")
    expect(await client.read(look(id))).toBe('1 from the primary')
    await client.value('reset tidemark.guarantee')
    await expect.poll(() => client.read(look(id))).toBe('0 from the replica')
  })

  test('without a SET, SHOW covers the writes of other connections', async () => {
    const id = ++ids
    await pause()
    await cluster.query('primary', add(id))
    const client = await withToken(await (await RawClient.open(proxy.url)).value('show tidemark.token'))
    expect(await client.read(look(id))).toBe('1 from the primary')
  })

  test('are refused where they would be wrong', async () => {
    const client = await withToken('none')
    for (const text of ['begin', add(++ids)]) await client.value(text)
    expect(await client.query('show tidemark.token')).toEqual(['E ERROR 25001', 'Z E'])
    expect(await client.query('commit')).toContain('C ROLLBACK')
    expect(await client.query("select set_config('tidemark.token', 'none', false)")).toContain('E ERROR 22023')
    const without = await start({})
    onTestFinished(() => without.close())
    expect(await (await RawClient.open(without.url)).query("set tidemark.token = 'none'")).toEqual(['E ERROR 55000', 'Z I'])
  })

  test('report a write that a failover has lost, once', async () => {
    const [author, id] = [await withToken('none'), ++ids]
    await stopFlushing()
    stopFlushing = async () => {}
    await cluster.caughtUp()
    await cluster.stop(REPLICA)
    await author.value(add(id))
    const token = await author.value('show tidemark.token')
    await cluster.kill('primary')
    await cluster.start(REPLICA)
    await cluster.promote(REPLICA)
    const client = await withToken(token)
    const warnings = async () => (await client.query(look(id))).filter(line => line[0] === 'N')
    const before = proxy.db.stats().reads.possiblyLost
    const notices: string[] = []
    const losses = async () => {
      notices.push(...(await warnings()))
      return notices.length + proxy.db.stats().reads.possiblyLost - before
    }
    await expect.poll(losses).toBeGreaterThan(0)
    expect(notices).toEqual(['N WARNING 01000'])
    expect(await warnings()).toEqual([])
    const writer = await withToken(`latest,${token}`)
    await expect.poll(() => writer.query(look(id))).toContain('N WARNING 01000')
    expect(await client.value('show tidemark.token')).not.toBe(token)

    // A read that only the primary may serve reports the loss, too, and a ping does not.
    const other = await withToken(token)
    const onPrimary = `/* tidemark: primary */ ${look(id)}`
    expect(await other.query('select 1')).not.toContain('N WARNING 01000')
    expect(await other.query(onPrimary)).toContain('N WARNING 01000')
    expect(await other.query(onPrimary)).not.toContain('N WARNING 01000')
  })
})
