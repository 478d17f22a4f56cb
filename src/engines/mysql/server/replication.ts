/** Asks a server whether it replicates from another one. */
import { type Filter, filtersIn, MARIADB_FILTER } from './filters.ts'
import {
  isMariadb,
  MARIADB_FOLLOWS,
  MARIADB_REPLICA_STATUS,
  REPLICA_STATUS,
  type Row,
  type RunQuery,
  variablesIn,
} from './internal-queries.ts'

export interface Replication {
  /** Whether a thread of replication runs. `undefined`: the user may not ask. */
  readonly follows: boolean | undefined
  /** The server from which it is set to replicate, by its UUID, or on MariaDB by its id. */
  readonly source?: string | undefined
  /** Whether it is set to replicate, even if replication is stopped. `undefined`: the user may not ask. */
  readonly hasChannel?: boolean | undefined
  /** Whether it is connected to `source` now. `undefined`: the user may not ask. */
  readonly isReceiving?: boolean | undefined
  /** Whether its replication may merely have been stopped: it has kept its channel, which had not lost its source. */
  readonly isSuspended?: boolean | undefined
  /** The row of `SHOW REPLICA STATUS`. */
  readonly status?: Row | undefined
  /** The filters of its channels. `undefined`: the user may not ask. */
  readonly filters?: readonly Filter[] | undefined
}

/** How {@link Replication.source} names the server that has given this answer to `POSITION`. */
export const sourceNameOf = (row: Row): string | undefined => (isMariadb(row) ? row.own?.split('-')[1] : (row.own ?? undefined))

/**
 * For `Observation.replayAgeMs`. The server tells NULL while a thread of replication is stopped. It tells 0 even if its
 * connection to the source hangs, so 0 proves nothing.
 */
export function replayAgeMsOf({ follows, status }: Replication): number | undefined {
  if (status === undefined) return follows === false ? Number.POSITIVE_INFINITY : undefined
  return Number(status.Seconds_Behind_Source ?? status.Seconds_Behind_Master ?? 'Infinity') * 1_000 || undefined
}

/** `row`: the server's answer to `POSITION`. `isRefusal`: whether an error comes from the server. Others are thrown. */
export async function queryReplication(query: RunQuery, row: Row, isRefusal: (error: unknown) => boolean): Promise<Replication> {
  const orNothing = (sql: string) => query(sql).catch(error => (isRefusal(error) ? undefined : Promise.reject(error)))
  const channels = await orNothing(isMariadb(row) ? MARIADB_REPLICA_STATUS : REPLICA_STATUS)
  if (channels === undefined) {
    const running = isMariadb(row) ? await orNothing(MARIADB_FOLLOWS) : undefined
    const rules = running && (await orNothing(MARIADB_FILTER))
    const follows = running && variablesIn(running).Slaves_running !== '0'
    return { follows, isSuspended: follows === false, filters: rules && filtersIn(rules) }
  }

  const runs = (channel: Row) => Object.entries(channel).some(([name, is]) => /_(IO|SQL)_Running$/.test(name) && is !== 'No')
  const status = channels.find(runs) ?? channels[0]
  const source = status?.Source_UUID || (isMariadb(row) ? status?.Master_Server_Id : undefined)
  return {
    follows: status !== undefined && runs(status),
    source: source && source !== '0' ? source : undefined,
    hasChannel: status !== undefined,
    isReceiving: (status?.Replica_IO_Running ?? status?.Slave_IO_Running) === 'Yes',
    // STOP REPLICA keeps the error of the last attempt to connect.
    isSuspended: status !== undefined && !runs(status) && status.Last_IO_Errno === '0',
    status,
    filters: filtersIn(channels),
  }
}
