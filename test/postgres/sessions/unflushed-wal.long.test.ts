/** Nobody waits for WAL that nobody flushes. The WAL writer is stopped, so only Tidemark can flush. */
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import type { Tidemark, TidemarkConfig } from '../../../src/engines/postgres/index.ts'
import { primary, replica } from '../../../src/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { openWaiting, until } from '../../support/database.ts'

const ADD = 'INSERT INTO items DEFAULT VALUES'
const ADD_ASYNCHRONOUSLY = `BEGIN; SET LOCAL synchronous_commit = off; ${ADD}; COMMIT`
const COMMIT_WAIT = { guarantee: 'commit-wait', commitWaitMs: 10_000 } as const

describe.each(['replica', 'logical'])('with wal_level = %s', level => {
  let cluster: Cluster
  let outsider: pg.Client
  let writer: Tidemark
  let stopped: { pid: number }[] = []

  const open = (config: Partial<TidemarkConfig>) => {
    const urlOf = (name: string) => Object.assign(new URL(cluster.url(name)), { username: 'app', password: 'app' }).href
    return openWaiting(cluster, {
      nodes: cluster.nodes.map(name => ({ name, url: urlOf(name) })),
      pollTimeoutMs: 20_000,
      ...config,
    })
  }
  const openForTest = async (config: Partial<TidemarkConfig>) => {
    const db = await open({ name: 'reader', ladder: [replica(), primary()], ...config })
    onTestFinished(() => db.close())
    return db
  }

  beforeAll(async () => {
    // The background writer would flush the WAL of each page that it writes.
    cluster = await startCluster({ replicas: 1, settings: { wal_level: level, autovacuum: 'off', bgwriter_lru_maxpages: '0' } })
    outsider = new pg.Client(cluster.url('primary'))
    await outsider.connect()
    if (level === 'logical') await outsider.query("SELECT pg_create_logical_replication_slot('consumer', 'test_decoding')")
    await outsider.query(`CREATE ROLE app LOGIN PASSWORD 'app' IN ROLE pg_monitor;
      CREATE TABLE items (id int UNIQUE); CREATE UNLOGGED TABLE scratch (id int); GRANT ALL ON items, scratch TO app`)
    await cluster.caughtUp()
    // A process that is stopped outside its sleep might hold a lock.
    const sleeping = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'walwriter' AND wait_event = 'WalWriterMain'"
    await until(async () => {
      for (const { pid } of stopped) process.kill(pid, 'SIGCONT')
      stopped = (await outsider.query(sleeping)).rows
      for (const { pid } of stopped) process.kill(pid, 'SIGSTOP')
      return stopped.length === 1 && (await outsider.query(sleeping)).rowCount === 1
    }, 'the WAL writer stands still')
    writer = await open(COMMIT_WAIT)
  })
  afterAll(async () => {
    for (const { pid } of stopped) process.kill(pid, 'SIGCONT')
    await Promise.all([outsider?.end(), writer?.close()])
    await cluster?.close()
  })

  async function expectReached(text: string): Promise<void> {
    const reached = () => writer.stats().writes.reached['commit-wait'] ?? 0
    const before = reached()
    await writer.pool.query(text).catch(error => expect(error.code).toBe('23505'))
    expect(reached()).toBe(before + 1)
  }

  test.each([ADD_ASYNCHRONOUSLY, 'NOTIFY items', 'INSERT INTO scratch VALUES (1)', 'INSERT INTO items VALUES (1), (1)'])(
    'the replica ends the hold of %s',
    expectReached,
  )

  test("the replica ends a hold beside somebody's open transaction", async () => {
    await outsider.query(`BEGIN; ${ADD}`)
    onTestFinished(async () => void (await outsider.query('COMMIT')))
    await expectReached('DELETE FROM items WHERE id = 0')
  })

  test.each(['read-your-writes', 'latest', 'commit-wait'] as const)('reads with %s return to the replica', async guarantee => {
    const session = (await openForTest({ guarantee })).session()
    await (guarantee === 'read-your-writes' ? session.query(ADD_ASYNCHRONOUSLY) : outsider.query(ADD_ASYNCHRONOUSLY))
    const { rowCount } = await outsider.query('TABLE items')
    const isOnReplica = async () =>
      (await session.query('TABLE items')).rowCount === rowCount && session.lastOutcome?.node === 'replica-1'
    await until(isOnReplica, 'the replica shows the write')
  })

  if (level === 'logical') {
    test('logical decoding shows no message', async () => {
      await expectReached(ADD_ASYNCHRONOUSLY)
      const { rows } = await outsider.query("SELECT data FROM pg_logical_slot_get_changes('consumer', NULL, NULL)")
      expect(JSON.stringify(rows)).toContain('INSERT')
      expect(JSON.stringify(rows)).not.toContain('message')
    })
  }

  test('a role that may not flush reads from the primary, and the log says why', async () => {
    const { rows } = await outsider.query(
      "SELECT oid::regprocedure AS name FROM pg_proc WHERE proname = 'pg_logical_emit_message'",
    )
    await outsider.query(`REVOKE ALL ON FUNCTION ${rows.map(({ name }) => name)} FROM PUBLIC`)
    const log: string[] = []
    const db = await openForTest({ guarantee: 'latest', logger: { warn: line => log.push(line) } })
    await outsider.query(ADD_ASYNCHRONOUSLY)
    expect((await db.pool.query('TABLE items')).rowCount).toBe((await outsider.query('TABLE items')).rowCount)
    await until(() => log.some(line => /does not flush.*permission denied/.test(line)), 'the warning')
  })
})
