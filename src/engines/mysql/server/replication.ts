/** Asks a server whether it replicates from another one. */
import { type Ask, isMariadb, MARIADB_FOLLOWS, REPLICA_STATUS, type Row, variablesIn } from './questions.js'

export interface Replication {
  /** Whether a thread of replication runs. `undefined`: the user may not ask. */
  readonly follows: boolean | undefined
  /** The server from which it is set to replicate, by its UUID, or on MariaDB by its id. */
  readonly source?: string | undefined
  /** The row of `SHOW REPLICA STATUS`. */
  readonly status?: Row | undefined
}

/** `row`: the server's answer to `POSITION`. `isRefusal`: whether an error comes from the server. Others are thrown. */
export async function askReplication(ask: Ask, row: Row, isRefusal: (error: unknown) => boolean): Promise<Replication> {
  const orNothing = (sql: string) => ask(sql).catch(error => (isRefusal(error) ? undefined : Promise.reject(error)))
  const channels = await orNothing(REPLICA_STATUS)
  if (channels === undefined) {
    const running = isMariadb(row) ? await orNothing(MARIADB_FOLLOWS) : undefined
    return { follows: running && variablesIn(running).Slaves_running !== '0' }
  }
  const runs = (channel: Row) => Object.entries(channel).some(([name, is]) => /_(IO|SQL)_Running$/.test(name) && is !== 'No')
  const status = channels.find(runs) ?? channels[0]
  const source = status?.Source_UUID || (isMariadb(row) ? status?.Master_Server_Id : undefined)
  return { follows: status !== undefined && runs(status), source: source && source !== '0' ? source : undefined, status }
}
