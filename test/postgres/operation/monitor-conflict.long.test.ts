/** A standby may cancel the monitor's queries like any others, when they conflict with recovery. */
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { openWaiting, until } from '../../support/database.ts'
import { PATIENCE_MS } from '../../support/patience.ts'
import { onReplica } from '../../support/replicas.ts'

/** While `gate` has a row, the monitor's queries on the standby hold a lock on it, and never end. */
const SCHEMA = `
  CREATE ROLE watcher LOGIN PASSWORD 'watcher' IN ROLE pg_monitor;
  CREATE TABLE gate ();
  GRANT SELECT ON gate TO watcher;
  ALTER FUNCTION pg_last_wal_replay_lsn RENAME TO replayed;
  CREATE FUNCTION pg_catalog.pg_last_wal_replay_lsn() RETURNS pg_lsn LANGUAGE plpgsql AS $$ BEGIN
    IF session_user = 'watcher' THEN PERFORM pg_sleep(3600) FROM public.gate; END IF;
    RETURN replayed();
  END $$`
const STALLED = "SELECT pid FROM pg_stat_activity WHERE wait_event = 'PgSleep'"
/** The write makes the commit flush the lock's record at once. */
const CONFLICT = 'BEGIN; LOCK gate; INSERT INTO gate DEFAULT VALUES; COMMIT'

let cluster: Cluster
beforeAll(async () => {
  cluster = await startCluster({ replicas: 1, settings: { max_standby_streaming_delay: '0', autovacuum: 'off' } })
  await cluster.query('primary', SCHEMA)
  await cluster.caughtUp()
})
afterAll(() => cluster?.close())

test('a recovery conflict is not logged as a server that turns the monitor away', async () => {
  const lines: string[] = []
  const db = await openWaiting(cluster, {
    monitor: { user: 'watcher', password: 'watcher' },
    pool: { idleTimeoutMillis: 0 },
    idleAfterMs: 4 * PATIENCE_MS,
    logger: { warn: line => lines.push(line) },
  })
  onTestFinished(() => db.close())
  await onReplica(() => db.eventual.query('SELECT 1'))

  // A poll tries the old connection and a new one, and then the pool. So a third connection shows that it has ended.
  const stalled = new Set<number>()
  await cluster.query('primary', 'INSERT INTO gate DEFAULT VALUES')
  onTestFinished(async () => void (await cluster.query('primary', 'TRUNCATE gate')))
  await until(async () => {
    const rows = await cluster.query<{ pid: number }>('replica-1', STALLED)
    for (const { pid } of rows) stalled.add(pid)
    if (rows.length > 0) await cluster.query('primary', CONFLICT)
    return stalled.size >= 3
  }, 'a third connection of the monitor has stalled')

  expect(lines.join()).not.toContain('does not let the monitor connect')
})
