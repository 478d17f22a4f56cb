/**
 * Makes a MySQL or MariaDB replica lag, by stopping and starting the thread that applies the log. The server's own delay counts
 * whole seconds, and changing it would change the replica's stored configuration.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { isServerError } from '../../engines/mysql/driver/driver-errors.ts'
import { VerifyError } from '../errors.ts'
import type { PlainPool, ReplicaControl, VerifiedNode } from './tool-engine.ts'

const START = 'START REPLICA SQL_THREAD'
const STOP = 'STOP REPLICA SQL_THREAD'
/** How long the replica applies the log between two stops. */
const RUNNING_MS = 100

type Row = Readonly<Record<string, string | number | undefined>>

/** For each source of the server: whether it applies the log, and a number that grows with the log that it has received. */
export async function replicaStatus(query: (sql: string) => Promise<readonly Row[]>) {
  return (await query('SHOW REPLICA STATUS')).map(row => {
    const file = String(row.Source_Log_File ?? row.Master_Log_File)
      .split('.')
      .at(-1)
    const offset = row.Read_Source_Log_Pos ?? row.Read_Master_Log_Pos
    return {
      applying: (row.Replica_SQL_Running ?? row.Slave_SQL_Running) === 'Yes',
      received: Number(file) * 2 ** 32 + Number(offset),
    }
  })
}

export async function mysqlReplicaControl(
  { name }: VerifiedNode,
  connect: () => Promise<PlainPool>,
): Promise<ReplicaControl | undefined> {
  const query = async (sql: string) => {
    const pool = await connect()
    return pool.query<Row>(sql).finally(() => pool.close())
  }

  try {
    const [role] = await query('SELECT @@global.read_only AS replica')
    if (!role!.replica) return undefined
    const wasPaused = (await replicaStatus(query)).some(({ applying }) => !applying)
    // The thread runs already, so this only checks the right.
    if (!wasPaused) await query(START)
    return new Stutter(query, wasPaused)
  } catch (cause) {
    if (!isServerError(cause)) throw cause
    throw new VerifyError(
      `--inject: this user lacks permission to pause replication on ${name} (${(cause as Error).message}). Run on the primary: GRANT REPLICATION CLIENT, ` +
        'REPLICATION_SLAVE_ADMIN ON *.* TO …; (MariaDB: REPLICA MONITOR, REPLICATION SLAVE ADMIN). ' +
        'Or leave out --inject: then the run relies on the lag that your replicas have.',
      { cause },
    )
  }
}

class Stutter implements ReplicaControl {
  readonly wasPaused: boolean
  readonly changes = 'the thread that applies the log was stopped and started'
  readonly byHand = `${START};`
  readonly #query: (sql: string) => Promise<unknown>
  #delayMs = 0
  #cycle: { readonly end: AbortController; readonly ended: Promise<void> } | undefined

  constructor(query: (sql: string) => Promise<unknown>, wasPaused: boolean) {
    this.#query = query
    this.wasPaused = wasPaused
  }

  /** The replica stands still for `ms`, catches up for a moment, and so on. */
  async delay(ms: number): Promise<void> {
    this.#delayMs = ms
    await this.#endCycle()
    await this.#query(ms === 0 ? START : STOP)
    if (ms === 0) return
    const end = new AbortController()
    this.#cycle = { end, ended: this.#runCycle(ms, end.signal) }
    // The next call reports the error.
    this.#cycle.ended.catch(() => {})
  }

  async pause(): Promise<void> {
    await this.#endCycle()
    await this.#query(STOP)
  }

  resume(): Promise<void> {
    return this.delay(this.#delayMs)
  }

  async restore(): Promise<void> {
    await this.#endCycle().catch(() => {})
    await this.#query(START)
  }

  async #runCycle(ms: number, signal: AbortSignal): Promise<void> {
    const rested = (ms: number) => sleep(ms, true, { signal }).catch(() => false)
    while (await rested(ms)) {
      await this.#query(START)
      if (await rested(RUNNING_MS)) await this.#query(STOP)
    }
  }

  async #endCycle(): Promise<void> {
    const cycle = this.#cycle
    this.#cycle = undefined
    cycle?.end.abort()
    await cycle?.ended
  }
}
