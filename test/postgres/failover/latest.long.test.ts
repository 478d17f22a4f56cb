/** The guarantee `latest` on real servers, through a failover and through a pooler. */
import { describe, expect, onTestFinished, test } from 'vitest'
import type { Tidemark, TidemarkConfig } from '../../../src/engines/postgres/index.ts'
import { tableLogGrantsFor } from '../../../src/engines/postgres/server/grants/table-log-grants.ts'
import { fastest, stale } from '../../../src/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { openWaiting, until } from '../../support/database.ts'
import { pgBouncerMissing, startPgBouncer } from '../../support/pgbouncer.ts'
import { killPrimary } from '../../support/promotion.ts'

async function started(replicas: number): Promise<Cluster> {
  const cluster = await startCluster({ replicas, settings: { autovacuum: 'off' } })
  onTestFinished(() => cluster.close())
  await cluster.query('primary', 'CREATE TABLE counter AS SELECT 0 AS n; CREATE TABLE busy (n int)')
  await cluster.query('primary', tableLogGrantsFor(['postgres']))
  await cluster.caughtUp()
  return cluster
}

async function open(cluster: Cluster, config: Partial<TidemarkConfig> = {}): Promise<Tidemark> {
  const db = await openWaiting(cluster, { guarantee: 'latest', latestByTable: true, pollTimeoutMs: 5_000, ...config })
  onTestFinished(() => db.close())
  return db
}

async function read(db: Tidemark, options = {}) {
  const session = db.session()
  const { rows } = await session.query('SELECT n FROM counter', [], options)
  return { n: rows[0]!.n, ...session.lastOutcome }
}

const count = async (cluster: Cluster) =>
  (await cluster.query<{ n: number }>(cluster.primary, 'UPDATE counter SET n = n + 1 RETURNING n'))[0]!.n

/** The paused replica serves beside commits to another table, and not after a commit to the table that is read. */
async function expectByTable(cluster: Cluster, db: Tidemark, replica: string): Promise<void> {
  const write = () => cluster.query(cluster.primary, 'INSERT INTO busy VALUES (1)')
  const servesPaused = async () => {
    await cluster.resume(replica)
    await write()
    await cluster.caughtUp(replica)
    await cluster.pause(replica)
    await write()
    return (await read(db)).node === replica
  }
  await until(servesPaused, 'the paused replica serves')
  const n = await count(cluster)
  expect(await read(db)).toMatchObject({ n, node: cluster.primary, guarantee: 'latest' })
  expect(await cluster.query(replica, 'SELECT n FROM counter')).toEqual([{ n: n - 1 }])
}

test('without a primary a read fails or degrades, and after the failover it sees the commits of the new one', async () => {
  const cluster = await started(2)
  const db = await open(cluster)
  await until(async () => (await count(cluster)) === (await cluster.caughtUp().then(() => read(db))).n, 'a read is served')
  await killPrimary(cluster, { successor: 'replica-1' })
  await expect(read(db)).rejects.toMatchObject({ code: 'TIDEMARK_NOT_SERVED' })
  await until(() => db.status().every(({ role, usable }) => role !== 'primary' || !usable), 'the primary is missed')
  // Without a session, the error is that of a plain pool.
  await expect(db.pool.query('SELECT n FROM counter')).rejects.toMatchObject({ code: 'ECONNREFUSED' })
  expect(await read(db, { ladder: [fastest(), stale({ maxLagMs: 600_000 })] })).toMatchObject({
    guarantee: 'eventual',
    fallback: 'no-primary',
  })
  await cluster.promote('replica-1')
  const n = await count(cluster)
  await until(async () => {
    const served = await read(db).catch(() => undefined)
    if (served !== undefined) expect(served).toMatchObject({ n, guarantee: 'latest' })
    return served !== undefined
  }, 'the new primary is found')
  await expectByTable(cluster, db, 'replica-2')
})

describe.skipIf(pgBouncerMissing !== undefined)(
  `with PgBouncer${pgBouncerMissing === undefined ? '' : ` (${pgBouncerMissing})`}`,
  () => {
    test('the guarantee holds, also by table', async () => {
      const cluster = await started(1)
      const poolers = await Promise.all(cluster.urls.map(url => startPgBouncer(url, { settings: { default_pool_size: 3 } })))
      onTestFinished(async () => void (await Promise.all(poolers.map(pooler => pooler.close()))))
      const warnings: string[] = []
      const nodes = cluster.nodes.map((name, index) => ({ name, url: poolers[index]!.url }))
      const db = await open(cluster, { nodes, logger: { warn: line => warnings.push(line) } })
      await expectByTable(cluster, db, 'replica-1')
      expect(warnings.filter(line => /latest/i.test(line))).toEqual([])
    })
  },
)
