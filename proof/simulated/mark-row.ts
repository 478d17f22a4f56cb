/** A simulated process's statements on the mark of `modes/sessions/store/store-mark.ts`. */

import { NoPrimaryError } from '../../src/core/execution/errors.ts'
import type { Database } from '../../src/database/database.ts'
import type { MarkRow } from '../../src/modes/sessions/store/store-mark.ts'
import type { SimulatedLease } from './connection-pool.ts'
import type { MarkAction } from './mark-table.ts'
import type { SimulatedNode, SimulatedNodeSpec } from './simulated-node.ts'

const TIMEOUT_MS = 2_000

export function markRow(database: Database<SimulatedLease, SimulatedNodeSpec, SimulatedNode>, processName: string): MarkRow {
  const { cluster, executor } = database

  async function run(action: MarkAction) {
    await database.wake()
    if (cluster.primary === undefined) throw new NoPrimaryError(cluster)
    return executor.targetOf(cluster.primary).mark(action, TIMEOUT_MS)
  }

  return {
    processName,
    async prepare() {},
    set: writer => run({ name: 'set', writer }).then(() => undefined),
    read: () => run({ name: 'read' }),
    saveFloor: (version, floor) => run({ name: 'save-floor', version, floor }),
  }
}
