/** What the first request after an idle time waits for. `test/postgres/connections/idle.long.test.ts` tests where it goes. */
import mysql from 'mysql2'
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import type { Node } from '../../src/core/node/node.ts'
import { systemClock } from '../../src/core/time/clock.ts'
import { CheckBatch } from '../../src/engines/mysql/connections/identify/check-batch.ts'
import { Wire } from '../../src/engines/mysql/driver/wire.ts'
import { tidemark as onMysql } from '../../src/engines/mysql/index.ts'
import { CHECK, GROUP } from '../../src/engines/mysql/server/internal-queries.ts'
import { tidemark as onPostgres, type Tidemark } from '../../src/engines/postgres/index.ts'
import { type Cluster, startCluster, startMysqlCluster } from '../../src/testing/index.ts'
import { configOf, until } from '../support/database.ts'
import { describeEachFlavor, MYSQL_START_MS } from '../support/mysql-flavors.ts'

const OPTIONS = { idleAfterMs: 200, pollIntervalMs: 50, pollTimeoutMs: 60_000, connectTimeoutMs: 60_000 }
const INSERT = 'INSERT INTO notes VALUES (1)'
const OTHER_CLIENTS = `SELECT id FROM information_schema.processlist
  WHERE id <> CONNECTION_ID() AND user = SUBSTRING_INDEX(USER(), '@', 1) AND command NOT LIKE 'Binlog Dump%'`

const isIdle = (db: Pick<Tidemark, 'status'>) => until(() => db.status().every(({ ageMs }) => ageMs > 0), 'the process is idle')

function useCluster(start: () => Promise<Cluster>): () => Cluster {
  let cluster: Cluster
  beforeAll(async () => {
    cluster = await start()
    await cluster.query('primary', 'CREATE TABLE notes (id int)')
    await cluster.caughtUp()
  }, MYSQL_START_MS)
  afterAll(() => cluster?.close())
  return () => cluster
}

/** A frozen replica holds up the waking for as long as the test needs. `event`: the pool's event for a new connection. */
async function expectEarlyConnection(cluster: Cluster, db: Tidemark, event: string): Promise<void> {
  const primary: { node: Node; totalCount?: number; pool?: { totalCount: number } } = Reflect.get(db, 'core').nodes[0]
  await db.session().query(INSERT)
  await until(() => (primary.pool ?? primary).totalCount === 0, 'the pool is empty')
  await isIdle(db)
  const restedAt = systemClock.now()
  let logins = 0
  db.pool.on(event as 'connect', () => logins++)

  await cluster.freeze('replica-1')
  const write = db.session().query(INSERT)
  try {
    await until(() => logins === 1, 'the pool has connected')
    // These round trips outlast the check of that connection.
    for (let i = 0; i < 30; i++) expect(await cluster.query('primary', 'SELECT id FROM notes')).toHaveLength(1)
    expect(primary.node.health.observedAt).toBeLessThan(restedAt)
  } finally {
    await cluster.thaw('replica-1')
    await write
  }
  expect((primary.pool ?? primary).totalCount).toBe(1)
}

describe('waking, on PostgreSQL', () => {
  const cluster = useCluster(() => startCluster({ replicas: 1 }))

  test('the pool connects during the polls, and its check counts only after them', async () => {
    await using db = await onPostgres(configOf(cluster(), { ...OPTIONS, pool: { idleTimeoutMillis: 1_000 } }))
    await expectEarlyConnection(cluster(), db, 'connect')
  })

  test('a pool that the application has not used stays closed', async () => {
    await using db = await onPostgres(configOf(cluster(), OPTIONS))
    await isIdle(db)
    await db.wake()
    expect(db.pool.totalCount).toBe(0)
  })
})

describeEachFlavor('waking', flavor => {
  const cluster = useCluster(() => startMysqlCluster({ flavor, replicas: 1 }))
  const open = () => onMysql({ ...(configOf(cluster(), OPTIONS) as object), pool: { maxIdle: 1, idleTimeout: 1_000 } })

  test('the pool connects during the polls, and its check counts only after them', async () => {
    await using db = await open()
    await expectEarlyConnection(cluster(), db as unknown as Tidemark, 'connection')
  })

  test('the monitor sends each server one query', async () => {
    await using db = await open()
    await isIdle(db)
    // A server's last poll may still be under way. Waking now would keep its connection, which needs no new check.
    for (const node of cluster().nodes) await expect.poll(() => cluster().query(node, OTHER_CLIENTS)).toEqual([])
    const query = vi.spyOn(Wire.prototype, 'query')
    onTestFinished(() => query.mockRestore())

    await db.wake()
    const checked = query.mock.contexts.filter((_, index) => query.mock.calls[index]?.[0].startsWith(`${CHECK};`))
    expect(checked).toHaveLength(2)
    expect(query.mock.contexts.filter(wire => checked.includes(wire))).toHaveLength(2)
    expect(db.status().map(({ usable, role }) => usable && role)).toEqual(['primary', 'replica'])
  })

  test('a check goes on query by query if the server refuses the list', async () => {
    const wire = new Wire(mysql, { uri: cluster().url('primary'), multipleStatements: false })
    onTestFinished(() => wire.end())
    const batch = new CheckBatch()
    batch.isOn = true

    for (let round = 0; round < 2; round++) {
      const query = await batch.prefetch(sql => wire.query(sql))
      expect(await query(CHECK)).toMatchObject([{ life: expect.any(String) }])
      await query(GROUP)
    }
  })
})
