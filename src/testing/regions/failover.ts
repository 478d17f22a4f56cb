/**
 * Keeps the replication between regions correct when a region promotes one of its replicas.
 *
 * Each region has a replication slot for every other one. The slot knows how much of the log the other region has received.
 * PostgreSQL copies the slots to the replicas (`sync_replication_slots`). That alone does not prevent lost writes. There are
 * two dangers, each with its own protection:
 *
 * 1. Another region has a write that the promoted replica does not have. The new primary's log then ends before the position of
 *    the other region. So the other region skips the next writes of the new primary. Protection: the primary sends a write to
 *    other regions only after its replicas have received it (`synchronized_standby_slots`).
 * 2. The region has confirmed a write of another region, and the promoted replica does not have it. The other region does not
 *    send it again. Protection: the region confirms a write only after its replicas have received it
 *    (`synchronous_standby_names`, together with the subscription's `synchronous_commit`).
 *
 * The second protection has a gap in PostgreSQL 18. A subscription has committed a write, and waits for the replicas. Then the
 * primary restarts. The restarted subscription does not wait, and confirms the write at once. So `replicasHaveLog` lets a
 * subscription connect only after the replicas have received the whole log.
 */

import type { Cluster } from '../cluster.ts'
import { OPERATION_TIMEOUT_MS } from '../cluster-options.ts'
import type { PostgresNodes, RolesListener } from '../postgres/postgres-nodes.ts'
import type { AdminConnection } from '../test-server.ts'
import { until } from '../until.ts'

/**
 * Returns a function that prepares replicas for a promotion. It gives each replica that follows the primary a
 * replication slot on the primary. Then it waits until the replica has copies of the slots for other regions.
 * `protect`: the primary also waits for its replicas, so that a promotion loses no write between regions.
 */
export function keepSlots(protect: boolean): RolesListener {
  return async (nodes, timeoutMs) => {
    const primary = nodes.runningServer(nodes.primary)
    // PostgreSQL copies logical slots only from a primary, not from another replica.
    const followers = [...nodes.replicas].flatMap(([name, { upstream }]) => (upstream === primary ? [name] : []))
    await nodes.connected(primary, timeoutMs, async connection => {
      for (const name of followers) await connection.query(CREATE_SLOT, [slotOf(name)])
      for (const name of nodes.replicas.keys()) useSlot(nodes, name, followers.includes(name))
      if (protect) waitFor(nodes, followers)
      for (const name of followers) await slotsCopied(nodes, connection, name, timeoutMs)
    })
  }
}

const CREATE_SLOT = `select pg_create_physical_replication_slot($1)
  where not exists (select from pg_replication_slots where slot_name = $1)`

function useSlot(nodes: PostgresNodes, replica: string, follows: boolean): void {
  const server = nodes.server(replica)
  server.settings.set('primary_slot_name', follows ? slotOf(replica) : '')
  server.settings.set('sync_replication_slots', follows ? 'on' : 'off')
  server.reload()
}

function waitFor(nodes: PostgresNodes, replicas: readonly string[]): void {
  const primary = nodes.server(nodes.primary)
  const names = replicas.map(name => `"${name}"`).join(', ')
  primary.settings.set('synchronized_standby_slots', replicas.map(slotOf).join(', '))
  primary.settings.set('synchronous_standby_names', names && `FIRST ${replicas.length} (${names})`)
  primary.reload()
}

/**
 * Waits until the replica has copies of all logical slots that it needs after its promotion. PostgreSQL copies a slot
 * only after a new list of running transactions in the log. An idle server rarely writes one, so this function asks
 * for it.
 */
async function slotsCopied(nodes: PostgresNodes, primary: AdminConnection, replica: string, timeoutMs: number): Promise<void> {
  const server = nodes.server(replica)
  if (!server.running || server.frozen || !nodes.replication(replica).receiving) return

  const names = async (connection: AdminConnection, condition: string) => {
    const sql = `select slot_name as name from pg_replication_slots where ${condition} and not temporary order by 1`
    return (await connection.query<{ name: string }>(sql)).map(row => row.name).join(', ')
  }

  const expected = await names(primary, 'failover')
  await nodes.connected(server, timeoutMs, async connection => {
    const areCopied = async () => {
      if ((await names(connection, 'synced')) === expected) return true
      await primary.query('select pg_log_standby_snapshot()')
      return false
    }
    await until(areCopied, { timeoutMs, describe: () => `"${replica}" had copies of the slots ${expected}` })
  })
}

/** Waits until the primary's replicas have received everything that the primary had written before this call. */
export async function replicasHaveLog(cluster: Cluster): Promise<void> {
  const [end] = await cluster.query<{ lsn: string }>(cluster.primary, 'select pg_current_wal_flush_lsn() as lsn')
  const behind = `select from pg_replication_slots where slot_type = 'physical' and coalesce(restart_lsn, '0/0') < $1::pg_lsn`
  const haveLog = async () => (await cluster.query(cluster.primary, behind, [end!.lsn])).length === 0
  const describe = () => 'the replicas had the log of the primary'
  await until(haveLog, { timeoutMs: OPERATION_TIMEOUT_MS, describe, background: true })
}

/** The name of the replication slot of a replica. PostgreSQL allows no hyphens in it. */
function slotOf(node: string): string {
  return node.replaceAll('-', '_')
}
