/** Behind PgBouncer, a known primary gets short position queries. They still notice another server in its place. */

import { execFileSync } from 'node:child_process'
import { renameSync, rmSync } from 'node:fs'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import type { PostgresSession, Tidemark, TidemarkConfig } from '../../../src/engines/postgres/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { openWaiting, portOf, until, withPort } from '../../support/database.ts'
import { settled } from '../../support/failover.ts'
import { partsOf } from '../../support/inside.ts'
import { lock, untilBlocked } from '../../support/locks.ts'
import { pgBouncerMissing, type Settings, startPgBouncer } from '../../support/pgbouncer.ts'
import { tcpProxy } from '../../support/tcp-proxy.ts'

const POOLERS: Record<string, Settings> = {
  'keeps its sessions': {},
  'resets its sessions': { server_reset_query_always: 1 },
}
/** A poll would notice the other server before a statement does. */
const RARE_POLLS = { pollIntervalMs: 60_000, pollTimeoutMs: 60_000, connectTimeoutMs: 60_000, idleAfterMs: 600_000 }
const SAVE = 'INSERT INTO notes DEFAULT VALUES RETURNING id'
const FIND = 'SELECT id FROM notes WHERE id = ANY ($1)'

type Run = (session: PostgresSession, text: string, values?: unknown[]) => Promise<{ rows: { id: string }[] }>
const alone: Run = (session, text, values) => session.query(text, values)
const onPrimary: Run = (session, text, values) => session.query(text, values, { on: 'primary' })
const inTransaction: Run = (session, text, values) => session.transaction(client => client.query(text, values))

let cluster: Cluster
let primary = 'primary'

/** A pooler whose server can be changed by `relay.target`. */
async function startPooler(settings: Settings) {
  const relay = await tcpProxy(portOf(cluster.url(primary)))
  onTestFinished(() => relay.close())
  const pooler = await startPgBouncer(withPort(cluster.url(primary), relay.port), { settings })
  onTestFinished(() => pooler.close())
  return { ...pooler, relay }
}

async function open(url: string, polls: Partial<TidemarkConfig> = RARE_POLLS): Promise<Tidemark> {
  const db = await openWaiting(cluster, { ...polls, nodes: [{ name: 'primary', url }], pool: { max: 1 } })
  onTestFinished(() => db.close())
  return db
}

/** Has a database object of its own, so that nobody else can notice the other server for it. */
class Author {
  rounds = 0
  failures = 0
  reports = 0
  silentMisses = 0
  readonly #db: Tidemark
  readonly #session: PostgresSession
  readonly #run: Run
  #saved: string[] = []

  constructor(db: Tidemark, run: Run) {
    this.#db = db
    this.#session = db.session()
    this.#run = run
  }

  get incarnation(): string | undefined {
    const core = partsOf(this.#db).core
    return core.cluster.nodes[0]!.incarnation
  }

  async write(): Promise<void> {
    const { rows } = await this.#run(this.#session, SAVE)
    this.#saved.push(rows[0]!.id)
  }

  async read(): Promise<void> {
    // A read inside a transaction on the primary does not check for a restore.
    const run = this.#run === inTransaction ? alone : this.#run
    const { rows } = await run(this.#session, FIND, [this.#saved])
    if (this.#session.lastOutcome!.possiblyLost) this.reports++
    else if (rows.length < this.#saved.length) this.silentMisses++
    this.#saved = rows.map(({ id }) => id)
  }

  async playRound(writes: boolean): Promise<void> {
    try {
      if (writes) await this.write()
      await this.read()
    } catch {
      this.failures++
    }
    this.rounds++
  }
}

/** Pauses both kinds of pooler under traffic, and points them at the node that `replace` returns. */
async function replaceUnderTraffic(replace: () => Promise<string>): Promise<Author[]> {
  const poolers = await Promise.all(Object.values(POOLERS).map(startPooler))
  const authorsWho = (run: Run) => Promise.all(poolers.map(async ({ url }) => new Author(await open(url), run)))
  const writers = [...(await authorsWho(alone)), ...(await authorsWho(inTransaction))]
  const authors = [...writers, ...(await authorsWho(alone)), ...(await authorsWho(onPrimary))]
  await Promise.all(authors.map(author => author.write()))
  const incarnation = authors[0]!.incarnation

  let roundsLeft = Number.POSITIVE_INFINITY
  onTestFinished(() => {
    roundsLeft = 0
  })
  const playRounds = async () => {
    while (roundsLeft-- > 0) await Promise.all(authors.map(author => author.playRound(writers.includes(author))))
  }
  const traffic = playRounds()
  await until(() => authors.every(({ rounds }) => rounds > 1), 'the traffic runs')

  await Promise.all(poolers.map(pooler => pooler.command('PAUSE')))
  const port = portOf(cluster.url(await replace()))
  for (const pooler of poolers) {
    pooler.relay.target = port
    await pooler.command('RESUME')
  }
  roundsLeft = 2
  await traffic

  expect(authors.filter(({ silentMisses }) => silentMisses > 0)).toEqual([])
  expect(authors.filter(author => author.incarnation === incarnation)).toEqual([])
  return authors
}

async function whileStopped(work: () => void): Promise<string> {
  await cluster.stop(primary)
  work()
  await cluster.start(primary)
  return primary
}

describe.skipIf(pgBouncerMissing)('behind PgBouncer', () => {
  beforeAll(async () => {
    cluster = await startCluster({ replicas: 1, settings: { restart_after_crash: 'on' } })
    await cluster.query(primary, 'CREATE TABLE notes (id uuid DEFAULT gen_random_uuid())')
    await cluster.caughtUp()
  })
  afterAll(() => cluster?.close())

  test.each(Object.keys(POOLERS))('that %s, a new backend needs no full query, and nothing runs twice', async kind => {
    const pooler = await startPooler({ ...POOLERS[kind], default_pool_size: 1 })
    const session = (await open(pooler.url)).session()
    const read = () => alone(session, FIND, [[]])
    // The server refuses this after a query in the same transaction.
    const setIsolation = () => inTransaction(session, 'SET TRANSACTION ISOLATION LEVEL SERIALIZABLE')
    const habits = [() => alone(session, SAVE), () => inTransaction(session, SAVE), read, setIsolation]
    const requests: string[] = []
    const count = (text: string) => requests.filter(request => request.includes(text)).length
    pooler.relay.onRequest = chunk => requests.push(chunk.toString())

    for (const habit of habits) {
      await pooler.command('RECONNECT')
      for (let n = 0; n < 20; n++) await habit()
      expect(session.history.uncertain).toBe(false)
    }

    expect([count(SAVE), count(FIND)]).toEqual([40, 20])
    // The connection check and a poll use it, too.
    expect(count('pg_last_wal_replay_lsn')).toBeLessThan(20)
  })

  test('a write on a new backend is acknowledged without queueing at the pooler again', async () => {
    const pooler = await startPooler({ default_pool_size: 1 })
    const session = (await open(pooler.url)).session()
    const nextInQueue = new pg.Client(pooler.url)
    await nextInQueue.connect()
    onTestFinished(() => nextInQueue.end())
    await alone(session, SAVE)
    await pooler.command('RECONNECT')

    const unlock = await lock({ cluster }, 'notes')
    const saving = alone(session, SAVE)
    await untilBlocked({ cluster }, [SAVE])
    // This transaction takes the pooler's only session after the write, and keeps it.
    const beginning = nextInQueue.query('BEGIN')
    await unlock()
    await beginning

    expect((await settled(saving, 'the write')).rows).toHaveLength(1)
    expect(session.history.uncertain).toBe(false)
  })

  test("a client's committed script succeeds, although its separate position query times out", async () => {
    const { url, relay } = await startPooler({})
    const db = await open(url)
    const session = db.session()
    const runScript = async (limits = {}) => {
      const client = await db.pool.connect()
      return client.query({ text: `${SAVE}; SELECT 1`, ...limits }).finally(() => client.release())
    }
    await session.run(runScript)
    expect(session.history.uncertain).toBe(false)
    relay.onRequest = chunk => {
      relay.deaf ||= chunk.includes('AS started')
    }

    const results = await session.run(() => runScript({ query_timeout: 5_000 }))

    expect(results).toHaveLength(2)
    expect(session.history.uncertain).toBe(true)
  })

  test('a write stands if its short query fails', async () => {
    const { url, relay } = await startPooler({})
    const session = (await open(url)).session()
    relay.onRequest = chunk => {
      if (chunk.includes('AS started')) chunk.write(')', chunk.indexOf('AS started'))
    }

    const { rows } = await alone(session, SAVE)

    expect(await cluster.query(primary, FIND, [[rows[0]!.id]])).toEqual(rows)
    expect(session.history.uncertain).toBe(true)
  })

  test('a restart is noticed, and fails nothing', async () => {
    const authors = await replaceUnderTraffic(() => whileStopped(() => {}))
    for (const author of authors) expect(author).toMatchObject({ failures: 0, reports: 0 })
  })

  test('a crash that the postmaster survives is noticed by the monitor, and hides no write', async () => {
    const checkpointer = async () => {
      const rows = await cluster.query(primary, "SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'")
      return rows[0]!.pid as number
    }
    const poolers = await Promise.all(Object.values(POOLERS).map(startPooler))
    const polling = await Promise.all(poolers.map(async ({ url }) => new Author(await open(url, {}), alone)))
    const unaware = await Promise.all(poolers.map(async ({ url }) => new Author(await open(url), alone)))
    const authors = [...polling, ...unaware]
    await Promise.all(authors.map(author => author.write()))
    const incarnation = authors[0]!.incarnation

    await Promise.all(poolers.map(pooler => pooler.command('PAUSE')))
    const pid = await checkpointer()
    process.kill(pid, 'SIGKILL')
    await until(async () => (await checkpointer().catch(() => pid)) !== pid, 'the server has recovered')
    await Promise.all(poolers.map(pooler => pooler.command('RESUME')))

    await until(() => polling.every(author => author.incarnation !== incarnation), 'the monitor has noticed')
    await Promise.all(authors.map(author => author.playRound(true)))
    for (const author of authors) expect(author).toMatchObject({ failures: 0, reports: 0, silentMisses: 0 })
  })

  test("a standby in the primary's place serves no stale read", async () => {
    await cluster.pause('replica-1')
    onTestFinished(() => cluster.resume('replica-1'))

    const authors = await replaceUnderTraffic(async () => 'replica-1')
    for (const { failures } of authors) expect(failures).toBeGreaterThan(0)
  })

  test('writes that a promoted server lacks are reported', async () => {
    await cluster.promote('replica-1')

    const authors = await replaceUnderTraffic(async () => {
      await cluster.stop(primary)
      primary = 'replica-1'
      return primary
    })
    for (const { reports } of authors) expect(reports).toBeGreaterThan(0)
  })

  test('writes that a restored copy lacks are reported', async () => {
    const folder = (await cluster.query(primary, 'SHOW data_directory'))[0]!.data_directory as string
    await whileStopped(() => execFileSync('cp', ['-a', folder, `${folder}.copy`]))
    // A loss shows only until the WAL has grown past it again.
    await cluster.query(primary, 'CREATE TABLE filler AS SELECT generate_series(1, 50000)')
    const restore = () => {
      rmSync(folder, { recursive: true })
      renameSync(`${folder}.copy`, folder)
    }

    const authors = await replaceUnderTraffic(() => whileStopped(restore))
    for (const { reports } of authors) expect(reports).toBeGreaterThan(0)
  })
})
