/** What docs/operation/runbook.md tells an operator to do to take a replica out of all processes at once. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { startCluster } from '../../../src/testing/index.ts'
import { openWaiting, until } from '../../support/database.ts'

test('a replica with hot_standby = off serves no reads, and can still become the primary', async () => {
  await using cluster = await startCluster({ replicas: 1 })
  await cluster.query('primary', 'CREATE TABLE notes (body text)')
  await cluster.caughtUp()
  await using db = await openWaiting(cluster, { pollIntervalMs: 50 })
  const isUsed = (node: string) => db.status().find(status => status.node === node)!.usable
  const session = db.session()
  expect(isUsed('replica-1')).toBe(true)
  const rows = await cluster.query<{ directory: string }>('replica-1', "SELECT current_setting('data_directory') AS directory")
  const { directory } = rows[0]!

  await cluster.query('replica-1', 'ALTER SYSTEM SET hot_standby = off')
  await cluster.restart('replica-1')
  await until(() => !isUsed('replica-1'), 'it is not used')
  await session.query('SELECT')
  expect(session.lastOutcome?.node).toBe('primary')
  await session.query("INSERT INTO notes VALUES ('meanwhile')")
  const streams = `SELECT FROM pg_stat_replication WHERE replay_lsn >= pg_current_wal_lsn()`
  await until(async () => (await cluster.query('primary', streams)).length === 1, 'it gets all that is written')

  await cluster.kill('primary')
  // What `pg_ctl promote` does.
  writeFileSync(join(directory, 'promote'), '')
  process.kill(Number(readFileSync(join(directory, 'postmaster.pid'), 'utf8').split('\n')[0]), 'SIGUSR1')
  await until(() => isUsed('replica-1'), 'it is the primary')
  expect((await session.query('SELECT body FROM notes')).rows).toEqual([{ body: 'meanwhile' }])
})
