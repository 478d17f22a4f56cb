/** With the driver's option `pipeline`, the statements that wait in a client's queue share a round trip. */
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import type { TidemarkConfig } from '../../src/engines/postgres/config.ts'
import type { Tidemark } from '../../src/engines/postgres/index.ts'
import { appliedOn } from '../../src/index.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { keepFlushing } from '../proxy/flushing.ts'
import { openWaiting, portOf, warm } from '../support/database.ts'
import { collect } from '../support/failover.ts'
import { lock, untilBlocked } from '../support/locks.ts'
import { whilePaused } from '../support/replicas.ts'
import { until } from '../support/until.ts'
import { Wires } from '../support/wires.ts'
import { withClient } from './setup.ts'

let cluster: Cluster
let wires: Wires
let stopFlushing: () => Promise<void>

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1, settings: { autovacuum: 'off' } })
  await cluster.query('primary', 'create table one as select 1 as n; create table notes (text text); create table locked ()')
  stopFlushing = await keepFlushing(cluster.url('primary'))
  await cluster.caughtUp()
  wires = await Wires.before(cluster)
})
afterAll(async () => {
  await wires?.close()
  await stopFlushing?.()
  await cluster?.close()
})

const INSERT = 'insert into notes values ($1)'
const COUNT = 'select count(*)::int as count from notes where text = $1'
const WHERE = 'select inet_server_port() as port, $1::text as label from one'
const DIVIDE = 'select 1 / ($1::int - n) as quotient from one'
/** The first statement finds the queue empty, and is sent alone. */
const LABELS = ['alone', 'first-sent', 'between', 'last-sent']

type Sent = readonly [text: string, value?: string]

async function open(config: Partial<TidemarkConfig> = {}): Promise<Tidemark> {
  const nodes = cluster.nodes.map(name => ({ name, url: wires.urls[name]! }))
  const db = await openWaiting(cluster, { nodes, guarantee: 'latest', pool: { pipeline: true }, ...config })
  onTestFinished(() => db.close())
  for (const text of [COUNT, WHERE, DIVIDE]) await warm(db, text, ['2'])
  return db
}

/** Sends all statements at once. Resolves to their first rows, command tags or error codes, in the order of their arrival. */
async function answersTo(client: pg.ClientBase, statements: readonly Sent[]): Promise<unknown[]> {
  const answers: unknown[] = []
  const send = ([text, ...values]: Sent) =>
    client.query(text, values).then(
      ({ rows, command }) => answers.push(rows[0] ?? command),
      error => answers.push(error.code ?? error.message),
    )
  await Promise.all(statements.map(send))
  return answers
}

const each = (text: string, values = LABELS) => values.map((value): Sent => [text, value])
const on = (node: string, labels = LABELS) => labels.map(label => ({ port: portOf(cluster.url(node)), label }))

const MODES = [
  ['latest', {}, false],
  ['sessions', { guarantee: 'read-your-writes' }, true],
  ['commit wait', { guarantee: 'commit-wait', commitWaitMs: 1_000 }, true],
] as const

describe.each(MODES)('with %s', (mode, config, hasSession) => {
  async function openPool() {
    const db = await open(config)
    return hasSession ? db.session().pool : db.pool
  }

  test.each(['begin', 'set application_name = pinned'])('after "%s", writes share a trip, and are read back', async first => {
    const pool = await openPool()
    const label = `last-sent ${mode} ${first}`

    await whilePaused(cluster, async () => {
      await withClient(pool, async client => {
        await client.query(first)
        await client.query(INSERT, ['pins'])
        const answers = await wires.inOneTrip('primary', () => answersTo(client, each(INSERT, LABELS.with(-1, label))))
        expect(answers).toEqual(['INSERT', 'INSERT', 'INSERT', 'INSERT'])
        if (first === 'begin') await client.query('commit')
      })
      expect((await pool.query(COUNT, [label])).rows[0].count).toBeGreaterThan(0)
    })
  })

  test('reads share a trip to the replica, and each is counted there', async () => {
    const pool = await openPool()
    using reads = collect('tidemark:read')
    const read = () => {
      reads.messages.length = 0
      return withClient(pool, client => answersTo(client, each(WHERE)))
    }

    const answers = await wires.inOneTrip('replica-1', read)
    expect(answers.slice(1)).toEqual(on('replica-1').slice(1))
    expect(reads.messages.slice(1).map(({ node }) => node)).toEqual(['replica-1', 'replica-1', 'replica-1'])
  })

  test('a read sees the write before it in the same pipeline', async () => {
    const pool = await openPool()
    const statements = [COUNT, COUNT, COUNT, INSERT, COUNT, COUNT].map((text): Sent => [text, `own ${mode}`])

    const answers = await whilePaused(cluster, () => withClient(pool, client => answersTo(client, statements)))
    expect(answers).toEqual([{ count: 0 }, { count: 0 }, { count: 0 }, 'INSERT', { count: 1 }, { count: 1 }])
  })
})

test('reads share a trip to the primary if the replica lags', async () => {
  const db = await open()

  await whilePaused(cluster, async () => {
    await db.pool.query(INSERT, ['lag'])
    const answers = await wires.inOneTrip('primary', () => withClient(db.pool, client => answersTo(client, each(WHERE))))
    expect(answers).toEqual(on('primary'))
  })
})

test('queued reads see a commit that the replica lacks', async () => {
  const db = await open()

  await whilePaused(cluster, async () => {
    await cluster.query('primary', "insert into notes values ('of another')")
    const answers = await withClient(db.pool, client => answersTo(client, each(COUNT, Array(4).fill('of another'))))
    expect(answers).toEqual(Array(4).fill({ count: 1 }))
  })
})

test('a read that is queued later gets a fence of its own', async () => {
  const db = await open()
  onTestFinished(() => cluster.resume('replica-1'))
  let reader: pg.ClientBase
  let later: Promise<unknown[]> | undefined

  const read = () =>
    withClient(db.pool, client => {
      reader = client
      return answersTo(client, each(WHERE))
    })
  const writeAndRead = async () => {
    await cluster.pause('replica-1')
    await cluster.query('primary', "insert into notes values ('later')")
    later = answersTo(reader, [[COUNT, 'later']])
  }
  await wires.inOneTrip('replica-1', read, writeAndRead)
  expect(await later).toEqual([{ count: 1 }])
})

test('with commit wait, the late answer to a write does not hide what its session has seen since', async () => {
  const db = await open({ guarantee: 'commit-wait', commitWaitMs: 1_000 })
  onTestFinished(() => cluster.resume('replica-1'))
  const session = db.session()
  const count = async (options = {}) => (await session.query(COUNT, ['seen'], options)).rows[0].count

  const write = () =>
    withClient(session.pool, async client => {
      await client.query('set application_name = pinned')
      await answersTo(client, each(INSERT, LABELS.with(-1, 'last-sent late')))
    })
  const seeLaterCommit = async () => {
    const lastWrite = () => cluster.query('primary', "select from notes where text = 'last-sent late'")
    await until(async () => (await lastWrite()).length > 0, 'the writes have run')
    await cluster.caughtUp()
    await cluster.pause('replica-1')
    await cluster.query('primary', "insert into notes values ('seen')")
    expect(await count({ on: 'primary' })).toBe(1)
  }

  await wires.inOneTrip('primary', write, seeLaterCommit)
  expect(await count()).toBe(1)
})

test('a write that is refused for its policy has not run', async () => {
  const db = await open({ guarantee: 'read-your-writes' })

  const answers = await withClient(db.session(undefined, { writePolicy: appliedOn('nowhere') }).pool, async client => {
    await client.query('set application_name = pinned')
    return await answersTo(client, each(INSERT, ['refused', 'refused', 'refused']))
  })
  expect(answers).toEqual(Array(3).fill(expect.stringMatching(/configuration|nowhere/i)))
  expect(await cluster.query('primary', "select from notes where text = 'refused'")).toEqual([])
})

/** Resolves to the answer to `statement`, which waits in the queue of a pinned client. */
function whenQueued(pool: pg.Pool, statement: Sent): Promise<unknown> {
  return withClient(pool, async client => {
    await client.query('select pg_backend_pid()')
    await client.query(statement[0], statement.slice(1))
    return (await answersTo(client, [[WHERE, 'a'], statement]))[1]
  })
}

test('a queued cancel request finds a client that has no connection', async () => {
  const db = await open()

  await withClient(db.pool, async other => {
    const cancel: Sent = ['select pg_cancel_backend($1) as found', String((other as { processID?: number }).processID)]
    // A request that Tidemark carries out itself does not bring its text to the catalog.
    await db.pool.query(cancel[0], ['0'])
    expect(await whenQueued(db.pool, cancel)).toEqual({ found: true })
  })
})

test('a queued lag check of the replica pool asks the replica', async () => {
  const db = await open()
  expect(await whenQueued(db.replica.pool, ['select pg_is_in_recovery() as standby'])).toEqual({ standby: true })
})

test('results, errors and their order are those of a plain pool', async () => {
  const plain = new pg.Pool({ connectionString: cluster.url('primary'), pipeline: true } as pg.PoolConfig)
  onTestFinished(() => plain.end())
  const divisions = each(DIVIDE, ['2', '0', '1', '2', '0'])

  const run = (pool: pg.Pool, label: string) => {
    const write: Sent[] = [...each(INSERT, [label, label]), [COUNT, label]]
    const failed: Sent[] = [['begin'], ...write, ...divisions, ...write, ['commit'], [COUNT, label]]
    const saved: Sent[] = [['begin'], ...write, ['savepoint s'], ...divisions, ['rollback to s'], ...write, ['commit']]
    return withClient(pool, async client => [
      ...(await answersTo(client, [...divisions, ...write, ...divisions])),
      ...(await answersTo(client, [...failed, ...saved, ...write])),
    ])
  }

  const expected = await run(plain, 'plain')
  expect(expected).toEqual(expect.arrayContaining(['22012', '25P02', 'ROLLBACK', { count: 8 }]))
  expect(await run((await open()).pool, 'routed')).toEqual(expected)
})

test('the loss of the connection fails only the statements that have no answer', async () => {
  const db = await open()
  const unlock = await lock({ cluster }, 'locked')
  onTestFinished(async () => void (await unlock()))
  const blocked = 'insert into locked default values'

  const answers = await withClient(db.pool, async client => {
    client.on('error', () => {})
    await client.query('set application_name = pinned')
    const answering = answersTo(client, [...each(INSERT, ['a', 'b', 'c']), [blocked], [INSERT, 'never']])
    const [pid] = await untilBlocked({ cluster }, [blocked])
    await cluster.query('primary', `select pg_terminate_backend(${pid})`)
    return await answering
  })
  expect(answers.map(answer => answer === 'INSERT')).toEqual([true, true, true, false, false])
})

test('a cancel request ends only the read that runs', async () => {
  const db = await open()
  const sleep = 'select pg_sleep(600) from one'
  const sleeping = "select from pg_stat_activity where wait_event = 'PgSleep'"
  await db.eventual.query(`${sleep} where false`)

  await withClient(db.eventual.pool, async client => {
    const before = answersTo(client, each(WHERE, ['a', 'b']))
    const rest = answersTo(client, [[sleep], [WHERE, 'c']])
    await before
    await until(async () => (await cluster.query('replica-1', sleeping)).length > 0, 'the read runs')

    await db.pool.query('select pg_cancel_backend($1)', [(client as { processID?: number }).processID])
    expect(await rest).toEqual(['57014', ...on('replica-1', ['c'])])
  })
})

test('the reads are served elsewhere if the connection to the replica breaks', async () => {
  const db = await open()
  const read = () => withClient(db.eventual.pool, client => answersTo(client, each(WHERE)))

  const answers = await wires.inOneTrip('replica-1', read, socket => socket.destroy())
  expect(answers).toMatchObject(LABELS.map(label => ({ label })))
  await until(() => db.pool.totalCount === db.pool.idleCount, 'all connections are back')
})
