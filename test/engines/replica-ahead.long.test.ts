/** The cases that `test/rules/replica-ahead.long.test.ts` has no cell for. */
import { describe, expect, test } from 'vitest'
import { tidemark as onMysql } from '../../src/engines/mysql/index.ts'
import { tidemark as onPostgres } from '../../src/engines/postgres/index.ts'
import { startCluster, startMysqlCluster } from '../../src/testing/index.ts'
import { holdCommits, showOnReplicaOnly } from '../support/held-commits.ts'
import { describeFlavor, MYSQL_START_MS } from '../support/mysql-flavors.ts'
import { PATIENCE_MS } from '../support/patience.ts'
import { afterChecks } from '../support/replicas.ts'
import { until } from '../support/until.ts'

const OPTIONS = { pollTimeoutMs: PATIENCE_MS, logger: { warn() {} } }
const READ = 'SELECT id FROM notes'

async function untilOnReplica(read) {
  await until(async () => (await afterChecks(read)).outcomes.every(({ reason }) => reason === undefined), 'a replica serves')
}

async function hidesHeldCommit(cluster, flavor, read) {
  await untilOnReplica(read)

  const release = await showOnReplicaOnly(cluster, flavor, 1)
  await until(async () => {
    const { result, outcomes } = await afterChecks(read)
    expect(result).toEqual([])
    return outcomes.at(-1).reason === 'replica-ahead'
  }, 'the primary serves because the replica is ahead')

  await release()
  await untilOnReplica(read)
  expect(await read()).toEqual([{ id: 1 }])
}

describe('a replica that is ahead of the primary', () => {
  test('behind a balanced address shows no held commit, and an open transaction costs no offload', async () => {
    await using cluster = await startCluster({ replicas: 1 })
    await cluster.query('primary', 'CREATE TABLE notes (id int); CREATE TABLE others (id int)')
    await holdCommits(cluster, 'postgres')

    const replicas = [{ url: cluster.url('replica-1'), balanced: true }]
    await using db = await onPostgres({ primary: cluster.url('primary'), replicas, ...OPTIONS })
    const writer = await db.pool.connect()
    try {
      await writer.query('BEGIN; SAVEPOINT one; INSERT INTO others VALUES (1)')
      await hidesHeldCommit(cluster, 'postgres', async () => (await db.pool.query(READ)).rows)
    } finally {
      writer.release(true)
    }
  })

  test('is not looked for on a cluster without synchronous standbys', async () => {
    await using cluster = await startCluster({ replicas: 1 })
    await cluster.query('primary', 'CREATE TABLE notes (id int)')
    await using db = await onPostgres({ primary: cluster.url('primary'), replicas: cluster.url('replica-1'), ...OPTIONS })
    const checks = async () =>
      (await cluster.query('replica-1', "SELECT FROM pg_stat_activity WHERE query LIKE '%pg_xact' || '_status%'")).length

    await untilOnReplica(() => db.pool.query(READ))
    expect(await checks()).toBe(0)

    await holdCommits(cluster, 'postgres')
    await until(async () => (await db.pool.query(READ).then(checks)) === 1, 'reads are confirmed once commits wait')
  })
})

describeFlavor('mariadb', 'a replica that is ahead of the primary', flavor => {
  test('shows no held commit', { timeout: MYSQL_START_MS }, async () => {
    await using cluster = await startMysqlCluster({ flavor, replicas: 1 })
    await cluster.query('primary', 'CREATE TABLE notes (id int PRIMARY KEY)')
    await holdCommits(cluster, flavor)

    await using db = await onMysql({ primary: cluster.url('primary'), replicas: cluster.url('replica-1'), ...OPTIONS })
    await hidesHeldCommit(cluster, flavor, async () => (await db.pool.promise().query(READ))[0])
  })
})
