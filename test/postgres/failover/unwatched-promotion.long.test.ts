/** A standby is promoted while a process is idle or has not started, by mistake or in a failover: who gets its writes? */
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import pg from 'pg'
import { expect, onTestFinished, test } from 'vitest'
import type { Tidemark, TidemarkConfig } from '../../../src/engines/postgres/index.ts'
import { grantsFor } from '../../../src/engines/postgres/server/grants/grants.ts'
import { parseLsn } from '../../../src/engines/postgres/server/wal/lsn.ts'
import { quorum } from '../../../src/index.ts'
import { openProxy } from '../../../src/proxy/open-proxy.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { RawClient } from '../../proxy/raw-client.ts'
import { DEFAULT_POLL_TIMEOUT, openDatabase, until } from '../../support/database.ts'
import { PATIENCE_MS } from '../../support/patience.ts'
import { killPrimary } from '../../support/promotion.ts'

const SAVE = "INSERT INTO notes VALUES ('a note') RETURNING current_setting('port') AS port"
const BOTH_NAMED = /primary \(timeline 1\) and replica-1 \(timeline 2\) accept writes/

let cluster: Cluster

async function start(replicas: number): Promise<void> {
  cluster = await startCluster({ replicas, links: true })
  onTestFinished(() => cluster.close())
  await cluster.query('primary', "CREATE TABLE notes (body text); CREATE ROLE app LOGIN PASSWORD 'pw'; GRANT ALL ON notes TO app")
  await cluster.query('primary', grantsFor(['app']))
  await cluster.caughtUp()
}

async function open(config: Partial<TidemarkConfig> = {}): Promise<Tidemark> {
  const db = await openDatabase(cluster, { pollIntervalMs: 50, logger: { warn() {} }, ...config })
  onTestFinished(() => db.close())
  return db
}

function openAs(username: string, config: Partial<TidemarkConfig> = {}): Promise<Tidemark> {
  const urlOf = (name: string) => Object.assign(new URL(cluster.url(name)), { username, password: 'pw' }).href
  return open({ nodes: cluster.nodes.map(name => ({ name, url: urlOf(name) })), ...config })
}

/** A process whose user has only the privileges of `tidemark grants`. */
function openModest(): Promise<Tidemark> {
  return openAs('app')
}

async function openIdle(): Promise<Tidemark> {
  const db = await open({ idleAfterMs: 1 })
  await until(() => db.status().every(({ ageMs }) => ageMs > 200), 'the process is idle')
  return db
}

/** The server that takes a write of the process, or the error's message. */
async function writerOf(db: Tidemark): Promise<string | undefined> {
  const answer = await db.pool.query<{ port: string }>(SAVE).catch((error: Error) => error)
  if (answer instanceof Error) return answer.message
  return cluster.nodes.find(node => new URL(cluster.url(node, { direct: true })).port === answer.rows[0]!.port)
}

async function startWithCascade(): Promise<void> {
  await start(1)
  await cluster.addReplica({ from: 'replica-1' })
  await cluster.caughtUp()
}

async function cascadeFollows(): Promise<void> {
  const hasFollowed = async () =>
    (await cluster.query('replica-2', 'SELECT FROM pg_stat_wal_receiver WHERE received_tli = 2')).length
  await until(async () => (await hasFollowed()) === 1, 'the cascading standby follows')
}

/** Writes a note, and waits until the process knows that the standby has it. That answer is newer than this call. */
async function untilPolledAgain(db: Tidemark, standby: string): Promise<void> {
  const [before] = await cluster.query<{ lsn: string }>('primary', 'SELECT pg_current_wal_insert_lsn() AS lsn')
  await cluster.query('primary', SAVE)
  await cluster.caughtUp()
  const applied = () => parseLsn(db.status().find(({ node }) => node === standby)!.applied ?? '0/0')
  await until(() => applied() > parseLsn(before!.lsn), `${standby} was polled again`)
}

/** Opens the replication connections of a CDC tool, of a known backup tool, and of one that looks like a standby. */
async function connectTools(node: string, names = ['debezium', 'pg_basebackup', 'unknown']): Promise<void> {
  for (const name of names) {
    const replication = name === 'debezium' ? 'database' : 'true'
    const config = { connectionString: cluster.url(node, { direct: true }), replication, application_name: name }
    const tool = new pg.Client(config).on('error', () => {})
    await tool.connect()
    onTestFinished(() => tool.end())
  }
}

async function promoteWithCascade(): Promise<void> {
  await cluster.query('replica-1', 'SELECT pg_promote()')
  await cascadeFollows()
}

/**
 * A promoted server takes writes for a moment before its postmaster starts the WAL writer. This promotes replica-1, and makes
 * that moment last until the returned function is called.
 */
async function promoteWithoutWalWriter(): Promise<() => void> {
  const [server] = await cluster.query<{ startup: number; postmaster: string; directory: string }>(
    'replica-1',
    `SELECT pid AS startup, split_part(pg_read_file('postmaster.pid'), E'\\n', 1) AS postmaster,
       current_setting('data_directory') AS directory
     FROM pg_stat_activity WHERE backend_type = 'startup'`,
  )
  const { startup, postmaster, directory } = server!
  const resume = () => void process.kill(Number(postmaster), 'SIGCONT')
  onTestFinished(resume)
  process.kill(Number(postmaster), 'SIGSTOP')
  await writeFile(join(directory, 'promote'), '')
  process.kill(startup, 'SIGUSR2')
  return resume
}

test('a waking process goes on after a restart, but not if a standby was promoted as well', async () => {
  await start(1)
  const [afterRestart, afterPromotion] = [await openIdle(), await openIdle()]
  await cluster.restart('primary')
  expect(await writerOf(afterRestart)).toBe('primary')
  await afterRestart.close()

  await cluster.query('replica-1', 'SELECT pg_promote()')
  expect(await writerOf(afterPromotion)).toMatch(BOTH_NAMED)

  await cluster.rejoin('replica-1')
  await expect.poll(() => writerOf(afterPromotion)).toBe('primary')
})

test('a cascading standby does not speak for its promoted upstream server, until the primary is gone', async () => {
  await start(1)
  await cluster.addReplica({ from: 'replica-1' })
  await cluster.query('primary', SAVE)
  await cluster.caughtUp()
  const idle = await openIdle()
  await promoteWithCascade()
  await connectTools('replica-1')

  for (const db of [idle, await open(), await openModest()]) {
    expect(await writerOf(db)).toMatch(BOTH_NAMED)
    await db.close()
  }
  const proxy = await openProxy({ nodes: cluster.urls, port: 0, pollTimeoutMs: 30_000, logger: { warn() {} } })
  onTestFinished(() => proxy.close())
  await expect(RawClient.open(proxy.url).then(client => client.value(SAVE))).rejects.toThrow()
  expect(await cluster.query('replica-1', 'SELECT FROM notes')).toHaveLength(1)

  await cluster.stop('primary')
  for (const db of [await open(), await openModest()]) expect(await writerOf(db)).toBe('replica-1')
})

test('a running process keeps its primary beside a stray with a cascading standby, and new ones follow its decision', async () => {
  await startWithCascade()
  const running = await open({ idleAfterMs: 600_000 })
  await until(() => running.status().every(({ usable }) => usable), 'the monitor is connected to each server')
  const startWalWriter = await promoteWithoutWalWriter()
  await cascadeFollows()
  const isDecided = async () => (await cluster.query('primary', 'SELECT FROM pg_db_role_setting')).length === 1
  await until(isDecided, 'the decision is stored')
  const followsStray = () => running.status()[2]!.timeline === 2
  await until(followsStray, 'the process has seen whom the standby follows')
  await expect.poll(() => writerOf(running)).toBe('primary')

  startWalWriter()
  await connectTools('replica-1')
  const started = await open()
  for (const db of [started, running]) await expect.poll(() => writerOf(db)).toBe('primary')
  expect(await cluster.query('replica-1', 'SELECT FROM notes')).toEqual([])
})

test('a running process without pg_monitor keeps its primary too, until a standby connects to the stray', async () => {
  await startWithCascade()
  await cluster.query('primary', "CREATE ROLE bare LOGIN PASSWORD 'pw'; GRANT ALL ON notes TO bare")
  await cluster.caughtUp()
  const config = { guarantee: 'latest', idleAfterMs: 600_000 } as const
  const [modest, bare] = [await openAs('app', config), await openAs('bare', config)]

  // Only a later poll can tell of the cascading standby's new connection.
  await cluster.restart('replica-2')
  await cluster.query('primary', SAVE)
  await cluster.caughtUp()
  for (const standby of ['replica-2', 'replica-1']) await untilPolledAgain(modest, standby)

  await promoteWithCascade()
  await connectTools('replica-1')
  await until(() => modest.status()[2]!.timeline === 2, 'the process has seen whom the standby follows')
  for (const db of [modest, bare]) {
    await until(() => db.status()[1]!.role === 'primary', 'the process has seen the promotion')
    await expect.poll(() => writerOf(db)).toBe('primary')
  }
  expect(await cluster.query('replica-1', 'SELECT FROM notes')).toHaveLength(3)

  await cluster.restart('replica-2')
  await expect.poll(() => writerOf(modest)).toBe('replica-1')
})

test('a quorum read that brings the first news of such a stray does not move the writes to it', async () => {
  await startWithCascade()
  const db = await open({ pollIntervalMs: 600_000, idleAfterMs: 600_000 })
  const ladder = [quorum(3, { timeoutMs: PATIENCE_MS })]
  const readFromAll = () => db.session(undefined, { ladder }).query('SELECT 1')
  await until(() => db.status().every(({ usable }) => usable), 'each server has answered')
  await readFromAll()
  // The monitor would go on polling a replica that seems to lag.
  await cluster.query('primary', SAVE)
  await cluster.caughtUp()
  await readFromAll()

  await promoteWithCascade()
  await expect(readFromAll()).rejects.toThrow()

  await expect.poll(() => writerOf(db)).toBe('primary')
  expect(await cluster.query('replica-1', 'SELECT FROM notes')).toHaveLength(1)
})

test('a promoted server gets no writes while a standby streams from the unreachable primary, but does once that stops', async () => {
  await start(2)
  const idle = await open({ idleAfterMs: 1, ...DEFAULT_POLL_TIMEOUT })
  await until(() => idle.status().every(({ ageMs, usable }) => usable && ageMs > 200), 'the process is idle')
  await cluster.query('replica-1', 'SELECT pg_promote()')
  await connectTools('replica-1', ['debezium', 'pg_basebackup'])
  await cluster.cut('primary')

  const processes = [await open({ ...DEFAULT_POLL_TIMEOUT, connectTimeoutMs: 1_000 }), idle]
  const stillFollowed = /replica-1 \(timeline 2\) accepts writes, but replica-2 still replicates .* primary cannot be reached/
  for (const db of processes) await expect.poll(() => writerOf(db)).toMatch(stillFollowed)
  expect(await cluster.query('replica-1', 'SELECT FROM notes')).toEqual([])

  await cluster.kill('primary')
  for (const db of processes) await expect.poll(() => writerOf(db)).toBe('replica-1')
})

test('replicas serve reads, and a failover is followed, although the lists of WAL senders and subscriptions are revoked', async () => {
  await start(1)
  await cluster.query('primary', 'REVOKE EXECUTE ON FUNCTION pg_stat_get_wal_senders() FROM PUBLIC')
  await cluster.query('primary', 'REVOKE ALL ON pg_subscription FROM PUBLIC')
  await cluster.caughtUp()
  const db = await openAs('app', { guarantee: 'latest' })
  const servedBy = () => db.pool.query('SELECT FROM notes').then(() => db.stats().reads.byRung)
  await expect.poll(servedBy).toHaveProperty('replica')

  await cluster.kill('primary')
  await cluster.promote('replica-1')
  await expect.poll(() => writerOf(db)).toBe('replica-1')
})

test('after a failover, new processes use the followed server, even if the old primary comes back writable', async () => {
  await start(2)
  await killPrimary(cluster, { successor: 'replica-1' })
  await cluster.promote('replica-1')
  await cluster.caughtUp('replica-2')
  await cluster.start('primary')

  // The first process would store a decision for the second.
  const modest = await openModest()
  expect(await writerOf(modest)).toBe('replica-1')
  await modest.close()
  await cluster.query('replica-1', 'ALTER ROLE app IN DATABASE template0 RESET ALL')
  expect(await writerOf(await open())).toBe('replica-1')
})

test('after a failover, a diverged standby that was pointed at the new primary does not end the writes', async () => {
  await start(2)
  await cluster.pauseReceiver('replica-1')
  await cluster.query('primary', SAVE)
  await cluster.caughtUp('replica-2')
  await cluster.kill('primary')
  await cluster.promote('replica-1')
  const isConnected = async () => (await cluster.query('replica-1', 'SELECT FROM pg_stat_replication')).length === 1
  await until(isConnected, 'the diverged standby is connected')

  const db = await openModest()
  await expect.poll(() => writerOf(db)).toBe('replica-1')
})
