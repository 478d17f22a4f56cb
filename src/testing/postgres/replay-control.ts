/** Pauses and delays replay on a replica, waits until that is in effect, and tells how far replay is. */

import type { AdminConnection } from '../test-server.ts'
import { until } from '../until.ts'
import { parseLsn } from './last-record-end.ts'

/**
 * Pauses replay, and waits until the replica applies no more of the log. That is certain in each of these two states:
 *
 * - PostgreSQL reports the pause state `paused`.
 * - The replay process waits before a commit, because of `recovery_min_apply_delay`. After the delay, it checks for a pause
 *   before it applies the commit. Until then, PostgreSQL does not report `paused`.
 */
export async function pauseReplay(replica: AdminConnection, node: string, timeoutMs: number): Promise<void> {
  await replica.query('select pg_wal_replay_pause()')
  const held = `select pg_get_wal_replay_pause_state() = 'paused' or exists (
    select from pg_stat_activity where backend_type = 'startup' and wait_event = 'RecoveryApplyDelay') as held`
  const isHeld = async () => (await replica.query<{ held: boolean }>(held))[0]?.held === true
  await until(isHeld, { timeoutMs, describe: () => `"${node}" had paused replay` })
}

export async function resumeReplay(replica: AdminConnection): Promise<void> {
  await replica.query('select pg_wal_replay_resume()')
}

/**
 * Waits until the replica's replay process uses a new `recovery_min_apply_delay`. The caller has already reloaded the
 * configuration.
 *
 * Our connection may see the new value while the replay process still uses the old one. So this function pauses
 * replay for a moment. The replay process reads its configuration before it reports a pause, and repeatedly during a
 * delay. A replica that is already paused stays paused. Its replay process reads the configuration within a second.
 */
export async function confirmDelay(replica: AdminConnection, node: string, ms: number, timeoutMs: number): Promise<void> {
  const current = `select setting::int = $1 as loaded, pg_get_wal_replay_pause_state() <> 'not paused' as paused
    from pg_settings where name = 'recovery_min_apply_delay'`
  let paused = false
  const isLoaded = async () => {
    const [row] = await replica.query<{ loaded: boolean; paused: boolean }>(current, [ms])
    paused = row?.paused === true
    return row?.loaded === true
  }
  await until(isLoaded, { timeoutMs, describe: () => `"${node}" had read its configuration` })
  if (paused) return
  await pauseReplay(replica, node, timeoutMs)
  await resumeReplay(replica)
}

/** A position in the log, with its timeline. */
export interface LogPosition {
  readonly lsn: bigint
  readonly timeline: number
}

/**
 * Whether a replica has applied the log up to `target`, and streams from `upstream`. The caller must know that
 * `upstream` has the target's history.
 *
 * The position (LSN) alone proves nothing. After a promotion, a replica may have reached the same position in the log
 * of the old primary. The stream from `upstream` proves that the replica is on the right history. The timeline must
 * match too: if `upstream` is a replica itself, it may send the old timeline for a moment longer.
 */
export async function hasReplayed(
  upstream: AdminConnection,
  replica: AdminConnection,
  name: string,
  target: LogPosition,
): Promise<boolean> {
  const [position] = await replica.query<{ lsn: string | null }>('select pg_last_wal_replay_lsn() as lsn')
  if (!position?.lsn || parseLsn(position.lsn) < target.lsn) return false
  const receiving = 'select from pg_stat_wal_receiver where received_tli = $1'
  if ((await replica.query(receiving, [target.timeline])).length === 0) return false
  const streaming = `select from pg_stat_replication where application_name = $1 and state = 'streaming'`
  return (await upstream.query(streaming, [name])).length > 0
}
