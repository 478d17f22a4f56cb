/**
 * A table in which each simulated region writes the positions of its log. When such a row arrives in another region,
 * all earlier writes of its region have arrived there, too. `modes/regions/region-rows.ts` has the details.
 */

import { NoPrimaryError } from '../../src/core/execution/errors.ts'
import type { Database } from '../../src/database/database.ts'
import { arrivedOf, type RegionRows } from '../../src/modes/regions/region-rows.ts'
import type { Session } from '../../src/modes/sessions/session/session.ts'
import type { SimulatedLease } from './connection-pool.ts'
import type { Row } from './protocol.ts'
import type { SimulatedNode, SimulatedNodeSpec } from './simulated-node.ts'
import { sendScan } from './statements.ts'

/** The table's name. Each row is a key with three parts: this name, the name of a history of the log, and a position in it. */
const TABLE = 'tidemark_regions'
/** The first row of each history has this position. It shows only that the history has begun. */
const FIRST = 0n

interface RegionRow {
  readonly timeline: string
  readonly offset: bigint
}

function keyOf(timeline: string, offset: bigint): string {
  return `${TABLE} ${timeline} ${offset}`
}

function parseRow({ key }: Row): RegionRow {
  const [, timeline, offset] = key.split(' ')
  return { timeline: timeline!, offset: BigInt(offset!) }
}

/**
 * Returns the functions that read and write the table of positions, on the primary of the process's own region.
 * `openSession` opens a session that belongs to no user.
 */
export function regionTable(
  database: Database<SimulatedLease, SimulatedNodeSpec, SimulatedNode>,
  openSession: () => Session,
): RegionRows {
  const insert = ({ connection }: SimulatedLease, timeline: string, offset: bigint) =>
    connection.request({ kind: 'write', values: [[keyOf(timeline, offset), 'here']], ifMissing: true })
  return {
    begin: timeline =>
      onPrimary(database, async lease => {
        await insert(lease, timeline, FIRST)
      }),
    mark: (timeline, offset) =>
      onPrimary(database, async lease => {
        if (lease.writes !== timeline) return offset
        const { connection } = lease
        // The new row's position is read before its own commit. So all that it includes was committed before.
        const [{ insert: position }, { rows }] = await Promise.all([
          connection.request({ kind: 'log-end' }),
          connection.request({ kind: 'scan', prefix: `${TABLE} ${timeline} ` }),
        ])
        const last = lastOf(rows.map(parseRow), timeline)
        if (last === undefined || last >= offset) return last ?? offset
        await insert(lease, timeline, position)
        return position
      }),
    async arrived() {
      const session = openSession()
      // The primary tells an uncertain session where it is, after the read. So that position includes what was read.
      session.causal.doubt()
      const found = await database.executor.write(session, { read: {} }, (lease, node, plan) =>
        sendScan({ lease, target: database.executor.targetOf(node), signal: undefined }, `${TABLE} `, plan),
      )
      const rows = found.map(parseRow)
      // A history whose first row is missing counts for nothing.
      const begun = rows.filter(({ offset }) => offset === FIRST)
      const logs = begun.map(({ timeline }) => ({ lineage: timeline, offset: lastOf(rows, timeline)! }))
      return arrivedOf(logs, session.history)
    },
  }
}

function lastOf(rows: readonly RegionRow[], timeline: string): bigint | undefined {
  return rows.reduce<bigint | undefined>(
    (last, row) => (row.timeline === timeline && (last === undefined || row.offset > last) ? row.offset : last),
    undefined,
  )
}

/**
 * Runs `work` on a connection to the present primary. Throws {@link NoPrimaryError} if there is none. Also throws it
 * if the connection leads to an earlier primary, since the positions of that server are out of date.
 */
async function onPrimary<T>(
  { cluster, executor }: Database<SimulatedLease, SimulatedNodeSpec, SimulatedNode>,
  work: (lease: SimulatedLease) => Promise<T>,
): Promise<T> {
  const node = cluster.primary
  if (node === undefined) throw new NoPrimaryError(cluster)

  const target = executor.targetOf(node)
  const lease = await target.acquired()
  const stop = target.watch(lease, undefined)
  try {
    if (node !== cluster.primary || lease.writes === undefined || lease.writes !== cluster.timeline)
      throw new NoPrimaryError(cluster)
    return await work(lease)
  } finally {
    stop()
    lease.release(lease.connection.broken !== undefined)
  }
}
