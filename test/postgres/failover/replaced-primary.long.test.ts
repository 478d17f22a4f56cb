/** A primary stops answering, and another server takes over: all work on the old primary ends, and its later answers are ignored. */
import Cursor from 'pg-cursor'
import { afterEach, expect, test } from 'vitest'
import type { Tidemark } from '../../../src/engines/postgres/index.ts'
import { primary } from '../../../src/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { DEFAULT_POLL_TIMEOUT, openDatabase, openWaiting, portOf, until, warm, withPort } from '../../support/database.ts'
import { failure, settled } from '../../support/failover.ts'
import { untilLeading } from '../../support/promotion.ts'
import { type TcpProxy, tcpProxy } from '../../support/tcp-proxy.ts'

const SAVE = 'INSERT INTO notes (body) VALUES ($1)'
const COUNT = 'SELECT count(*)::int AS n FROM notes WHERE body = $1'
/** If a poll finds the other standby in the new timeline first, the old primary is left before its successor is known. */
const SUCCESSOR = expect.stringMatching(/^(replica-1|another server)$/)
const UNKNOWN = { code: 'TIDEMARK_OUTCOME_UNKNOWN', node: 'primary', successor: SUCCESSOR }

let cluster: Cluster
let db: Tidemark
let address: TcpProxy | undefined

afterEach(async () => {
  await db?.close()
  await address?.close()
  address = undefined
  await cluster?.close()
})

const bodies = async (node: string) =>
  (await cluster.query<{ body: string }>(node, 'SELECT body FROM notes ORDER BY body')).map(({ body }) => body)

/** Opens connections, so that the next statements are sent at once. */
async function warmUp(connections: number): Promise<void> {
  const clients = await Promise.all(Array.from({ length: connections }, () => db.pool.connect()))
  for (const client of clients) client.release()
}

async function start(): Promise<void> {
  cluster = await startCluster({ replicas: 2 })
  await cluster.query('primary', 'CREATE TABLE notes (body text)')
  await cluster.query('primary', "INSERT INTO notes VALUES ('before')")
  await cluster.caughtUp()
}

test('a frozen primary is replaced: reads move on, everything else says that its outcome is unknown', async () => {
  await start()
  // No time-out is configured: nothing but the failover ends what is sent to the frozen server.
  // The uncertain session waits for one poll of the primary. If no server has taken over by then, its read is refused.
  // A write that waits for a new connection or for the catalog is not sent to the frozen server, and succeeds on its successor.
  db = await openDatabase(cluster, { pool: { max: 20, idleTimeoutMillis: 0 }, pollTimeoutMs: 7_000 })
  const [idle, busy, committing, reading] = await Promise.all([1, 2, 3, 4].map(() => db.pool.connect()))
  for (const client of [idle!, busy!, committing!, reading!]) await client.query('BEGIN')
  for (const client of [idle!, busy!, committing!]) await client.query(SAVE, ['in a transaction'])
  const cursor = reading!.query(new Cursor('SELECT * FROM generate_series(1, 1000)'))
  expect(await cursor.read(1)).toHaveLength(1)
  // With more of the log than the promoted server, replica-2 could not follow it, and the takeover would need three polls.
  await cluster.pauseReceiver('replica-2')
  await cluster.caughtUp('replica-1')
  await warm(db, COUNT, ['known from now on'])
  await warmUp(10)

  await cluster.freeze('primary')
  const author = db.session()
  const reads = {
    'without a session': db.pool.query(COUNT, ['before']),
    'of a session': db.session(undefined, { ladder: [primary()] }).query(COUNT, ['before']),
    'of an uncertain session': db.session(undefined, { user: 'somebody' }).query(COUNT, ['before']),
  }
  const others = {
    'a write': author.query(SAVE, ['a write']),
    'a write without a session': db.pool.query(SAVE, ['no session']),
    'a write of a session pool': db.session().pool.query(SAVE, ['a pool']),
    'a transaction': db.session().transaction(tx => tx.query(SAVE, ['in a transaction'])),
    'a statement in a transaction': busy!.query(SAVE, ['in a transaction']),
    'a COMMIT': committing!.query('COMMIT'),
    'a cursor': cursor.read(1),
  }
  // A read may wait for a poll in flight and then for its own, and a pause of this process repeats a poll.
  const hangsMs = 60_000
  const answers = Object.entries(reads).map(async ([name, read]) => [name, (await settled(read, name, hangsMs)).rows])
  const errors = Object.entries(others).map(async ([name, work]) => [name, await settled(failure(work), name, hangsMs)])
  await cluster.promote('replica-1')
  // If replica-2 showed the new timeline first, Tidemark would leave the old primary before it knows a successor.
  await until(() => db.status().some(({ node, role }) => node === 'replica-1' && role === 'primary'), 'the promotion is seen')
  await cluster.resumeReceiver('replica-2')

  const served = Object.fromEntries(await Promise.all(answers))
  expect(served).toEqual(Object.fromEntries(Object.keys(reads).map(name => [name, [{ n: 1 }]])))
  const failed = Object.fromEntries(await Promise.all(errors))
  expect(failed).toEqual(Object.fromEntries(Object.keys(others).map(name => [name, expect.objectContaining(UNKNOWN)])))
  expect(await settled(failure(idle!.query('SELECT 1')), 'the next statement of an idle transaction')).toMatchObject(UNKNOWN)
  for (const client of [idle!, busy!, committing!, reading!]) client.release()

  // The session does not know, and its token says so: the new primary settles it.
  const elsewhere = db.session(author.token())
  for (const session of [author, elsewhere]) {
    expect((await settled(session.query(COUNT, ['a write']), 'a read after it')).rows).toEqual([{ n: 0 }])
    // The other replica may have reached the new primary's position already.
    expect([session.lastOutcome!.node, session.history.uncertain]).toEqual([expect.stringMatching(/^replica/), false])
  }
  await settled(author.query(SAVE, ['after']), 'a write after it')

  await cluster.thaw('primary')
  // Control: the old primary had the write, and would have acknowledged it.
  await until(async () => (await bodies('primary')).includes('a write'), 'the old primary goes on')
  await settled(author.query(SAVE, ['at last']), 'a write after the old primary woke up')
  expect(await bodies('replica-1')).toEqual(['after', 'at last', 'before'])
})

test('a silent primary that was not replaced: its statements are not ended, and complete when it goes on', async () => {
  await start()
  db = await openWaiting(cluster, DEFAULT_POLL_TIMEOUT)
  const client = await db.pool.connect()
  await client.query('BEGIN')
  await client.query(SAVE, ['in a transaction'])
  await cluster.freeze('primary')
  const writing = settled(db.session().query(SAVE, ['a write']), 'a write')
  const committing = settled(client.query('COMMIT'), 'a COMMIT')
  await until(() => !db.status()[0]!.usable, 'the silence is noticed')
  await cluster.thaw('primary')
  await Promise.all([writing, committing])
  client.release()
  expect(await bodies('primary')).toEqual(['a write', 'before', 'in a transaction'])
})

for (const old of ['is frozen', 'goes on'] as const) {
  test(`the address of the primary leads to another server, and the old one ${old}`, async () => {
    await start()
    address = await tcpProxy(portOf(cluster.url('primary')))
    const url = withPort(cluster.url('primary'), address.port)
    db = await openWaiting(cluster, {
      ...DEFAULT_POLL_TIMEOUT,
      nodes: [
        { name: 'address', url },
        { name: 'replica-2', url: cluster.url('replica-2') },
      ],
    })
    const client = await db.pool.connect()
    await client.query('BEGIN')
    await client.query(SAVE, ['in a transaction'])
    await warmUp(3)
    // replica-2 must not have more of the log than the new primary, or it could not follow it.
    await cluster.pauseReceiver('replica-2')
    await untilLeading(cluster, 'replica-1')
    if (old === 'is frozen') await cluster.freeze('primary')
    address.target = portOf(cluster.url('replica-1'))
    await cluster.promote('replica-1')
    await cluster.resumeReceiver('replica-2')
    await cluster.caughtUp('replica-2')

    // At the latest, a new connection notices the change. Then the old connections are not used any more.
    const newcomers = async () => {
      const error = await settled(failure(db.session().query(SAVE, ['after'])), 'a write')
      return error === undefined && (await bodies('replica-1')).includes('after')
    }
    await until(newcomers, 'writes reach the new server')
    expect(await settled(failure(client.query('COMMIT')), 'a COMMIT')).toMatchObject({
      code: 'TIDEMARK_OUTCOME_UNKNOWN',
      node: 'address',
      successor: 'address',
    })
    client.release()
    for (let i = 0; i < 20; i++) await settled(db.session().query(SAVE, ['for good']), 'a write')
    expect((await bodies('replica-1')).filter(body => body === 'for good')).toHaveLength(20)
  })
}
