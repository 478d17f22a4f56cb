/** Checks a new connection before its first use (rule 1 in ARCHITECTURE.md), and sets it up, also after each reset. */
import type { Connection } from 'mysql2'
import type { Cluster } from '../../../core/cluster/cluster.js'
import { writesOf } from '../../../core/position/executed.js'
import type { Observation } from '../../../core/position/lineage.js'
import type { Position } from '../../../core/position/position.js'
import type { Clock } from '../../../core/support/clock.js'
import { isServerError } from '../driver/driver-errors.js'
import type { Wire } from '../driver/wire.js'
import { boundsReads } from '../server/positions.js'
import { CHECK, isOn, LOCATE, PLAIN_CHECK, READ_ONLY, type Row, restore, setUp } from '../server/questions.js'
import type { Observer } from './observer.js'

/** What is known of a connection. It leads to one life of one server. */
export interface Checked {
  readonly row: Row
  readonly seen: Observation
  readonly writes: string | undefined
  readonly autocommit: boolean
  readonly isReadOnly: boolean
  /** Asks the server for its position, after all earlier statements on this connection. */
  locate(): Promise<Observation>
  /** Asks for a position that includes all that this connection has written or read. */
  position(): Promise<Position | undefined>
  /** Queues a reset and the set-up. If either fails, the connection is cut. */
  reset(): Promise<void>
}

export interface CheckContext {
  readonly observer: Observer
  readonly cluster: Cluster
  readonly clock: Clock
  /** Whether the connection is read-only on a primary, too. */
  readonly onlyReads: boolean
  /** Lets the application set the connection up, before Tidemark does. `undefined`: the connection is Tidemark's own. */
  readonly onConnection: ((connection: Connection) => void) | undefined
}

export async function check(wire: Wire, { observer, cluster, clock, onlyReads, onConnection }: CheckContext): Promise<Checked> {
  const ask = (sql: string) => wire.ask(sql)
  const ifRefused = (sql: string) => (error: unknown) => (isServerError(error) ? ask(sql) : Promise.reject(error))
  onConnection?.(wire.connection)
  const sentAt = clock.now()
  const row = (await ask(CHECK).catch(ifRefused(PLAIN_CHECK)))[0]!
  const seen = await observer.observe(ask, row, sentAt)
  const { incarnation, role, refusal } = seen
  const isReadOnly = role === 'replica' || onlyReads
  // A server that tracks nothing still serves: positions are asked for, and a connection with state is closed.
  const setUpText = setUp(row, isReadOnly)
  if (onConnection !== undefined) await ask(setUpText).catch(ifRefused(isReadOnly ? READ_ONLY : 'SELECT 1'))
  const locate = async () => {
    const sentAt = clock.now()
    const answer = refusal === undefined ? (await ask(LOCATE))[0]! : row
    return observer.describe(answer, { sentAt, receivedAt: clock.now(), incarnation, role })
  }
  const hasBound = refusal === undefined && boundsReads(row, role === 'primary')
  return {
    row,
    seen,
    writes: writesOf(seen),
    autocommit: isOn(row.autocommit ?? '1'),
    isReadOnly,
    locate,
    position: async () => (hasBound ? cluster.positionOf(await locate()) : undefined),
    reset: () =>
      new Promise<void>((resolve, reject) => {
        // Cut at once, before the driver sends the next statement: it must not run on a connection that is not set up.
        const fail = (error: Error) => {
          wire.cut(error)
          reject(error)
        }
        const orFail = (error: Error | null) => error && fail(error)
        const { connection } = wire
        connection.reset(orFail)
        for (const sql of restore(row)) connection.query(sql, orFail)
        try {
          onConnection?.(connection)
        } catch (error) {
          fail(error as Error)
        }
        connection.query(setUpText, error => (error ? fail(error) : resolve()))
      }),
  }
}
