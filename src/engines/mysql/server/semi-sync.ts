/**
 * Semi-synchronous replication, for `core/latest/held-commits.ts`. With the wait point `AFTER_SYNC`, a primary sends a commit to its
 * replicas, and shows it only when one has acknowledged it. With `AFTER_COMMIT`, MariaDB's default, it shows the commit first.
 */
import type { LatestAnswer, ShownCommits } from '../../../core/engine/engine.ts'
import type { Executed } from '../../../core/position/executed.ts'
import type { Observation } from '../../../core/position/timeline.ts'
import { isOn, type Row, type RunQuery } from './internal-queries.ts'

export interface MysqlLatestAnswer extends LatestAnswer {
  /** Only from a MariaDB server that holds its commits: whether one was waiting for a replica. */
  readonly hasWaitingCommit?: boolean | undefined
}

const WAITING_COMMITS = "SHOW GLOBAL STATUS LIKE 'Rpl_semi_sync_master_wait_sessions'"

/** `variables`: the answer to `GROUP`. MySQL has two plugins, which differ in their names. */
export function holdsCommits(variables: Row): boolean {
  return ['source', 'master'].some(
    name => isOn(variables[`rpl_semi_sync_${name}_enabled`]) && variables[`rpl_semi_sync_${name}_wait_point`] === 'AFTER_SYNC',
  )
}

/** `seen`: the primary's answer. */
export function needsWaitingCommits({ holdsCommits, executed }: Observation): boolean {
  return holdsCommits === true && executed?.hidesGaps === true
}

export async function withWaitingCommits(answer: LatestAnswer, query: RunQuery): Promise<MysqlLatestAnswer> {
  const [row] = await query(WAITING_COMMITS)
  return { ...answer, hasWaitingCommit: row?.Value !== '0' }
}

/**
 * `seen`: a replica's answer. MySQL adds a GTID to `gtid_executed` only when its readers see the commit. MariaDB's GTIDs run ahead of
 * its readers, so there the proof is a later moment at which no commit was waiting.
 */
export function shownCommitsOf(seen: Observation): ShownCommits {
  const areIn = ({ seen: ofPrimary, hasWaitingCommit }: MysqlLatestAnswer) =>
    ofPrimary.executed?.hidesGaps
      ? hasWaitingCommit === false && ofPrimary.sentAt >= seen.receivedAt
      : showsAll(ofPrimary.executed, seen.executed)
  return { seen, areIn }
}

function showsAll(primary: Executed | undefined, replica: Executed | undefined): boolean {
  if (primary === undefined || replica === undefined) return false

  const origins = [...primary.own, ...primary.highest.keys()]
  return origins.every(origin => (replica.highest.get(origin) ?? 0n) <= (primary.applied.get(origin) ?? 0n))
}
