/** Lets a primary's commits wait for a synchronous standby that does not exist. */
import type { Cluster } from '../../src/testing/index.ts'
import { until } from './until.ts'

type Flavor = 'postgres' | 'mysql' | 'mariadb'

const HOLD = {
  postgres: ["ALTER SYSTEM SET synchronous_standby_names = 'absent'", 'SELECT pg_reload_conf()'],
  mysql: [
    "INSTALL PLUGIN rpl_semi_sync_source SONAME 'semisync_source.so'",
    'SET GLOBAL rpl_semi_sync_source_timeout = 3600000, rpl_semi_sync_source_enabled = ON',
  ],
  mariadb: [
    "SET GLOBAL rpl_semi_sync_master_timeout = 3600000, rpl_semi_sync_master_wait_point = 'AFTER_SYNC'",
    'SET GLOBAL rpl_semi_sync_master_enabled = ON',
  ],
}

/** These end the wait of a commit, and later commits wait again. */
const RELEASE = {
  postgres: ["SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'"],
  mysql: ['SET GLOBAL rpl_semi_sync_source_enabled = OFF', 'SET GLOBAL rpl_semi_sync_source_enabled = ON'],
  mariadb: ['SET GLOBAL rpl_semi_sync_master_enabled = OFF', 'SET GLOBAL rpl_semi_sync_master_enabled = ON'],
}

export async function holdCommits(cluster: Cluster, flavor: Flavor): Promise<void> {
  for (const statement of HOLD[flavor]) await cluster.query('primary', statement)
}

/** Inserts `id` into `notes`, and waits until the replicas show it. The primary shows it after the returned function has run. */
export async function showOnReplicaOnly(cluster: Cluster, flavor: Flavor, id: number): Promise<() => Promise<void>> {
  const isOn = async (node: string) => (await cluster.query(node, `SELECT id FROM notes WHERE id = ${id}`)).length > 0
  const inserting = cluster.query('primary', `INSERT INTO notes VALUES (${id})`)
  for (const replica of cluster.replicas) await until(() => isOn(replica), `${replica} shows the held commit`)
  if (await isOn('primary')) throw new Error('the primary has not held the commit')

  return async () => {
    for (const statement of RELEASE[flavor]) await cluster.query('primary', statement)
    await inserting
  }
}
