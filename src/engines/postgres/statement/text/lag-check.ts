/** Recognizes a read that asks a standby about its own replication. `sql/send/read-pool/replica-pool.ts` routes it. */
import { OF_LAG_CHECKS, OF_RECOVERY } from './builtins.ts'
import type { Name, Statement } from './statement.ts'

const RECEIVER = 'pg_stat_wal_receiver'
const VIEWS = [RECEIVER, 'pg_stat_replication', 'pg_stat_recovery_prefetch', 'pg_stat_database_conflicts']

const isOfRecovery = ({ name }: Name) => OF_RECOVERY.includes(name) || name === 'pg_stat_get_wal_receiver'
const mayBeBuiltIn = ({ schema }: Name) => schema === undefined || schema === 'pg_catalog'

const SNAPSHOTS = ['pg_current_snapshot', 'txid_current_snapshot']
const OF_SNAPSHOTS = [...SNAPSHOTS, 'pg_snapshot_xmin', 'pg_snapshot_xmax', 'txid_snapshot_xmin', 'txid_snapshot_xmax']

/** Whether a read only asks which transactions its server can see. A poller takes the end of its next batch from that. */
function showsOnlySnapshot({ functions, relations }: Pick<Statement, 'functions' | 'relations'>): boolean {
  return (
    relations.length === 0 &&
    functions.some(({ name }) => SNAPSHOTS.includes(name)) &&
    functions.every(each => mayBeBuiltIn(each) && OF_SNAPSHOTS.includes(each.name))
  )
}

/**
 * A lag check ignores its session's writes, so a read that may also return the application's data is none. The text alone
 * decides, because a client that is pinned to the primary does not wait for the catalog.
 */
export function isLagCheck({ functions, relations }: Pick<Statement, 'functions' | 'relations'>): boolean {
  if (showsOnlySnapshot({ functions, relations })) return true

  const showsRecovery = functions.some(isOfRecovery) || relations.some(({ name }) => name === RECEIVER)
  return (
    showsRecovery &&
    functions.every(each => mayBeBuiltIn(each) && (isOfRecovery(each) || OF_LAG_CHECKS.has(each.name))) &&
    relations.every(each => mayBeBuiltIn(each) && VIEWS.includes(each.name))
  )
}
